-- Makes the lease last for the TTL from now. Returns 1, or 0 if the request no longer holds the
-- lock.

if owner_of(KEY) ~= ARGV[1] then return 0 end
extend(ARGV[2])
-- For a lease from a ticket, ARGV[4] replaces ARGV[3] in the holder's text.
local record = ARGV[3] and redis.call('GET', RECORD)
if record then
    local from, to = string.find(record, ARGV[3], 1, true)
    if from then
        redis.call('SET', RECORD, record:sub(1, from - 1) .. ARGV[4] .. record:sub(to + 1), 'KEEPTTL')
    end
end
return 1
