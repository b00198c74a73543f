-- Sets the fence of all locks, if the request still holds them and none has a greater one. Returns
-- 1 if it did so, and 0 if not. A server that is not a member returns 0, because it may have
-- forgotten a greater one.

if not base_of_member() then return 0 end
local id, fence = ARGV[1], tonumber(ARGV[2])
local records = records_of(id, locks)
if not records then return 0 end
for _, lock in ipairs(locks) do
    if tonumber(redis.call('HGET', lock, 'fence')) > fence then return 0 end
end
local text = digits(fence)
for i, lock in ipairs(locks) do
    local record = string.gsub(records[i], '^(%d+ %d+ %d+) %d+', '%1 ' .. text)
    redis.call('HSET', lock, 'fence', '0' .. text, id, record)
    add_recent(lock, text)
end
remember(fence, 0)
return 1
