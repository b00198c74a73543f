-- Returns the id of the server process, the time, and the server's memory of its quorum: whether it
-- is a member, the greatest fence and the longest TTL. The memory is empty if there is none.

local base, run = base_of_member()
local known = redis.call('HMGET', MEMBER, 'top', 'longest')
return { run, now, known[1] and { base and 1 or 0, tonumber(known[1]), tonumber(known[2]) } or {} }
