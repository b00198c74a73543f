-- Adds the time slot ARGV[1] to the sorted set KEYS[1], in which the ARGV[2] greatest slots count.
-- All slots have the same score, so Redis sorts them by their digits. KEYS[2] says for a while
-- which call has added the slot, and when. ARGV[3] is the id of this call.
--
-- Returns {0, the slot's age or -1} if another call has added the slot. Otherwise, the answer
-- depends on ARGV[4]:
--   `record`  {1, -1}, or {3, 0} if the slot is unknown
--   `check`   the same, but the slot is not added
--   `vote`    for a quorum: {1, for how long the server has forgotten nothing, or -1 for ever}, or
--             {2, 0} if the server is not a member
-- ARGV[5] is the time since the slot began, and ARGV[6] the time since the client first had a lease
-- from this server. Either may be empty.

local slots, slot, kept, id, action = KEYS[1], ARGV[1], tonumber(ARGV[2]), ARGV[3], ARGV[4]
local age, acquaintance = tonumber(ARGV[5]), tonumber(ARGV[6])

-- A slot without a start is taken to last at most this long: 31 days.
local LONGEST = 31 * 24 * 60 * 60 * 1000

-- Returns whether the server has lost writes since the slot began.
local function is_unknown()
    local server = read_marker(slots)
    local loss = acquaintance and server.cause == 'new' and loss_within(server, acquaintance)
    if loss then write_field(server.key, 'lost', digits(loss)) end
    local lost = tonumber(redis.call('HGET', server.key, 'lost')) or 0
    if lost == 0 or lost < now - (age or LONGEST) then return false end
    if age then return true end
    -- The job's first slot after the loss may have begun before it. Later slots have not.
    local first = slots .. ':unknown:' .. digits(lost)
    local known = redis.pcall('HGET', first, 'value')
    if type(known) == 'string' then return slot <= known end
    note(first, slot, digits(LONGEST))
    return true
end

local function new()
    if action ~= 'vote' then return { 1, -1 } end
    local base, run = base_of_member()
    if not base then return { 2, 0 } end
    -- From now on, the quorum has something to forget.
    remember(0, 1)
    local process, since = string.match(redis.call('HGET', MEMBER, 'intact') or '', '(.*) (%d+)')
    if process ~= run then
        -- The stored data of an earlier release may lack `intact`.
        since = digits(now)
        redis.call('HSET', MEMBER, 'intact', run .. ' ' .. since)
    end
    return { 1, since == '0' and -1 or math.max(now - since, 0) }
end

if redis.call('ZRANK', slots, slot) then
    local call, at = string.match(redis.call('HGET', KEYS[2], 'call') or '', '(%x+) (%d+)')
    if call == id then return new() end
    return { 0, at and math.max(now - at, 0) or -1 }
end
local least = redis.call('ZRANGE', slots, -kept, -kept)[1]
if least and slot < least then return { 0, -1 } end
if action ~= 'vote' and HOLDS_BACK and is_unknown() then return { 3, 0 } end
if action == 'check' then return new() end

-- The slot is added last, so that no error can follow. So the set may have one slot too many.
local answer = new()
redis.call('HSET', KEYS[2], 'call', id .. ' ' .. digits(now))
redis.call('PEXPIRE', KEYS[2], LINGER)
for _, old in ipairs(redis.call('ZRANGE', slots, 0, -1 - kept)) do redis.call('ZREM', slots, old) end
redis.call('ZADD', slots, 0, slot)
return answer
