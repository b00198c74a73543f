-- Returns whether the server is a member, the greatest fence and the longest TTL, or nothing if it
-- does not remember a quorum.

local base = base_of_member()
local known = redis.call('HMGET', MEMBER, 'top', 'longest')
if not known[1] then return {} end
return { base and 1 or 0, tonumber(known[1]), tonumber(known[2]) }
