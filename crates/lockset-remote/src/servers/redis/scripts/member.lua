-- What a server remembers of its quorum, in the key MEMBER: `top`, the greatest fence that it has
-- granted, `longest`, the longest TTL, and `run`, the id of the server process. If this process is
-- a member, there is also `base`, and all its later fences are greater than that. If it is not a
-- member yet, there is `since`, the time at which it began to abstain. `intact` is a process id and
-- a time: that process has forgotten nothing that happened after this time.

-- Like `run_id`. If this process has written the marker, reading that is faster than INFO.
local function process()
    local marker = replication and redis.call('HMGET', SERVER, 'state', 'process') or {}
    local id = marker[1] and string.match(marker[1], '^%S+')
    return id and string.find(replication, id, 1, true) and marker[2] or run_id()
end

-- Returns the server's `base`, or nil if it is not a member. Also returns the id of the process.
--
-- A new process may have loaded an old snapshot, and a promoted replica may lack the latest writes.
-- So only the process that was enrolled is a member, whatever the next one remembers. If the user
-- has chosen to do without INFO, a restart goes unnoticed if the server has kept its `base`.
local function base_of_member()
    local known, run = redis.call('HMGET', MEMBER, 'base', 'run'), process()
    if not run or known[2] == run then return tonumber(known[1]), run or '' end
    redis.call('HSET', MEMBER, 'run', run)
    -- A member in the stored data of Lockset 0.1.0 lacks `run`.
    if known[1] and not known[2] then return tonumber(known[1]), run end
    redis.call('HDEL', MEMBER, 'base', 'since')
    -- A server without any data may have been emptied while it ran, or may replace another machine.
    if known[2] then redis.call('HSET', MEMBER, 'since', digits(restart())) end
    return nil, run
end

local function remember(fence, ttl)
    local known = redis.call('HMGET', MEMBER, 'top', 'longest')
    if fence > (tonumber(known[1]) or 0) then redis.call('HSET', MEMBER, 'top', digits(fence)) end
    if ttl > (tonumber(known[2]) or 0) then redis.call('HSET', MEMBER, 'longest', ttl) end
end

-- Returns the answer to an attempt if the vote belongs to `owner` for another `held` milliseconds.
local function voted_for(owner, held)
    return { 3, held, 0, tonumber(string.sub(redis.sha1hex(owner), 1, 12), 16), 0 }
end
