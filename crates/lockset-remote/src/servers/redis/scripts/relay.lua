-- Keeps a lease for further holders in its process, or releases it: see `Relay` in store.rs. The
-- function `release` is release.lua with all that it needs. It reads the first two arguments.
--
-- Returns {2, the lease's new fence}, {3, 0} for an outdated call, or {the result of the release,
-- the length of the queue before it}.

local id, lock = ARGV[1], locks[1]
local latest, successors, ttl = ARGV[3], tonumber(ARGV[4]), tonumber(ARGV[5])

local records = records_of(id, locks)
if records and string.match(records[1], '^%d+ %d+ %d+ (%d+)') ~= latest then return { 3, 0 } end

local last = redis.call('ZREVRANGE', KEYS[2], 0, 0)[1]
-- A server that holds back may have forgotten that an earlier copy of this call was a release.
if last or not records or successors == 0 or HOLDS_BACK and not holds_nothing_back(now, ttl) then
    local waiters = last and redis.call('ZRANK', KEYS[2], last) + 1 or 0
    local held = release()
    -- A table is an error.
    return type(held) == 'table' and held or { held, waiters }
end

local weight, holder = string.match(records[1], '^%d+ (%d+) %d+ %S+ (.*)')
local fence = math.max(micros, latest + successors)
local text = digits(fence)
keep(lock, ttl)
local record = string.format('%.0f %s %.0f %s/%d %s', now + ttl + 1, weight, now, text, ttl, holder)
redis.call('HSET', lock, 'fence', '0' .. text, id, record)
add_recent(lock, text)
return { 2, fence }
