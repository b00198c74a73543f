-- Sets the key if it does not exist. The arguments and the answers are those of ../attempt.lua, but
-- there is no queue. A repeated call gets the same fence, and renews the lease.

local id, weight, ttl, holder = ARGV[1], ARGV[2], tonumber(ARGV[4]), ARGV[7]
local floor, serial, voids_earlier = tonumber(ARGV[8]), ARGV[9], ARGV[10] == '1'

-- The time after which to ask again for a key that never expires, in milliseconds.
local UNLIMITED = 10000

if tonumber(serial) < noted(void_of(id)) then return { 0, 0, 0, micros, 0 } end
if voids_earlier then note(void_of(id), serial, LINGER) end
if floor and not base_of_member() then return { 2, 0, 0, 0, 0 } end

local owner = owner_of(KEY)
if owner == id then
    local _, fence = read_record(RECORD, id)
    if fence then
        extend(ttl)
        return tonumber(fence)
    end
elseif owner then
    local left = redis.call('PTTL', KEY)
    local held = left < 0 and UNLIMITED or math.max(left, 1)
    if floor and owner ~= true then return voted_for(owner, held) end
    return { 0, held, 0, micros, 0 }
end

local left, outcome = held_back({ ttl = ttl, locks = { RECORD }, is_eager = not HOLDS_BACK })
if left then return { outcome, left, 0, micros, 0 } end

-- A free lock has no key that could keep its fence. In a quorum, `top` is the bound instead of
-- LATEST, and the server's clock does not count.
local latest = floor and redis.call('HGET', MEMBER, 'top') or redis.call('GET', LATEST) or 0
local fence = math.max(floor or micros, latest + 1)
local text, expiry = digits(fence), digits(ttl + 1)
local record = table.concat({ id, weight, digits(now), text, holder }, ' ')
if floor then remember(fence, ttl) else redis.call('SET', LATEST, text) end
redis.call('SET', KEY, id, 'PX', expiry)
redis.call('SET', RECORD, record, 'PX', expiry)
return fence
