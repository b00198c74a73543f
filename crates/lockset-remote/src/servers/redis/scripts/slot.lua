-- Adds the time slot ARGV[1] to the sorted set KEYS[1], in which the ARGV[2] greatest slots count.
-- All slots have the same score, so Redis sorts them by their digits. KEYS[2] says for a while
-- which call has added the slot, and when. ARGV[3] is the id of this call.
--
-- Returns {0, the slot's age or -1} if another call has added the slot. Otherwise returns {1, -1}.
-- For a quorum, which sets ARGV[4], it returns {1, for how long the server has forgotten nothing,
-- or -1 for ever}, and {2, 0} if the server is not a member.

local slots, slot, kept, id = KEYS[1], ARGV[1], tonumber(ARGV[2]), ARGV[3]

local function new()
    if not ARGV[4] then return { 1, -1 } end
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

-- The slot is added last, so that no error can follow. So the set may have one slot too many.
local answer = new()
redis.call('HSET', KEYS[2], 'call', id .. ' ' .. digits(now))
redis.call('PEXPIRE', KEYS[2], LINGER)
for _, old in ipairs(redis.call('ZRANGE', slots, 0, -1 - kept)) do redis.call('ZREM', slots, old) end
redis.call('ZADD', slots, 0, slot)
return answer
