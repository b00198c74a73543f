-- Like ../raise.lua, for a plain key.

local id, fence = ARGV[1], tonumber(ARGV[2])
if not base_of_member() or owner_of(KEY) ~= id then return 0 end
local rest, before = read_record(RECORD, id)
if not rest or tonumber(before) > fence then return 0 end
local raised = string.gsub(rest, '^( %d+ %d+) %d+', '%1 ' .. digits(fence))
redis.call('SET', RECORD, id .. raised, 'KEEPTTL')
remember(fence, 0)
return 1
