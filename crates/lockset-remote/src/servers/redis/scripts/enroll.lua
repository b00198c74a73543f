-- Makes the server a member of the quorum, once it has abstained for ARGV[1] milliseconds. Returns
-- 0 if it is a member, or else how many milliseconds are left.
--
-- ARGV[2] and ARGV[3] are what the quorum remembers. ARGV[4] and ARGV[5], if given, are this
-- server's process and time when the client collected that memory. The memory has to be from after
-- the waiting time, however late this call arrives.

local base, run = base_of_member()
if base then return 0 end
redis.call('HSETNX', MEMBER, 'since', digits(now))
local known = redis.call('HMGET', MEMBER, 'since', 'top', 'longest')
local abstinence = tonumber(ARGV[1])
local left = known[1] + abstinence - now
local is_early = ARGV[5] and abstinence > 0 and tonumber(ARGV[5]) < known[1] + abstinence
if is_early or ARGV[4] and ARGV[4] ~= run then left = math.max(left, 1) end
local top = digits(math.max(ARGV[2], known[2] or 0))
-- A server that remembers some values adds those of the others while it abstains, because the
-- others may be down when it is enrolled.
if known[2] or left <= 0 then
    redis.call('HSET', MEMBER, 'top', top, 'longest', math.max(ARGV[3], known[3] or 0))
end
if left > 0 then return left end
-- The server has abstained for the TTL of one request. A request with a longer TTL is held back.
if abstinence > 0 and HOLDS_BACK then mark_emptied(read_marker(RECENT), known[1] + 0) end
-- A member need not abstain if the quorum has never done anything that it could have forgotten.
local intact = abstinence > 0 and known[1] or '0'
redis.call('HSET', MEMBER, 'base', top, 'intact', run .. ' ' .. intact)
redis.call('HDEL', MEMBER, 'since')
return 0
