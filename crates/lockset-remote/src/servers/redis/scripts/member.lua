-- What a server remembers of its quorum: `top`, the greatest fence that it has granted, `longest`,
-- the longest TTL, and `run`, the id of the server process. If this process is a member, there is
-- also `base`, and all its fences are greater than that. If it is not a member yet, there is
-- `since`, the time at which it began to abstain.

local MEMBER = 'lockset:member'

-- Returns the id of the server process, or nil if the user lacks the permission for INFO.
local function run_id()
    local info = redis.pcall('INFO', 'server')
    if type(info) == 'string' then return string.match(info, 'run_id:(%x+)') end
end

-- Returns the server's `base`, or nil if it is not a member.
--
-- A new process may have loaded an old snapshot, and a promoted replica may lack the latest writes.
-- So only the process that was enrolled is a member, whatever the next one remembers. Without the
-- permission for INFO, a restart goes unnoticed if the server has kept its `base`.
local function base_of_member()
    local known, run = redis.call('HMGET', MEMBER, 'base', 'run'), run_id()
    if not run or known[2] == run then return tonumber(known[1]) end
    redis.call('HSET', MEMBER, 'run', run)
    -- Lockset 0.1 enrolls a server without storing `run`.
    if known[1] and not known[2] then return tonumber(known[1]) end
    redis.call('HDEL', MEMBER, 'base', 'since')
    return nil
end

local function remember(fence, ttl)
    local known = redis.call('HMGET', MEMBER, 'top', 'longest')
    if fence > (tonumber(known[1]) or 0) then
        redis.call('HSET', MEMBER, 'top', string.format('%.0f', fence))
    end
    if ttl > (tonumber(known[2]) or 0) then redis.call('HSET', MEMBER, 'longest', ttl) end
end
