-- Makes the server a member of the quorum, once ARGV[1] milliseconds have passed since the first
-- such call to this server process. Returns 0 if it is a member, or else how many milliseconds are
-- left.

if base_of_member() then return 0 end
redis.call('HSETNX', MEMBER, 'since', string.format('%.0f', now))
local known = redis.call('HMGET', MEMBER, 'since', 'top', 'longest')
local left = known[1] + ARGV[1] - now
local top = string.format('%.0f', math.max(ARGV[2], known[2] or 0))
-- A server that remembers some values adds those of the others while it abstains, because the
-- others may be down when it is enrolled.
if known[2] or left <= 0 then
    redis.call('HSET', MEMBER, 'top', top, 'longest', math.max(ARGV[3], known[3] or 0))
end
if left > 0 then return left end
redis.call('HSET', MEMBER, 'base', top)
redis.call('HDEL', MEMBER, 'since')
return 0
