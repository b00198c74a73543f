-- Makes the lease last for the TTL from now. Returns 1, or 0 if the request no longer holds the
-- lock. The keys of the queues are left out on purpose: while a slot is being migrated, a node
-- refuses a call with several keys unless it has all of them.

if not renew(ARGV[1], KEYS, tonumber(ARGV[2])) then return 0 end
-- For a lease from a ticket, ARGV[4] replaces ARGV[3] in the holder's text.
if ARGV[3] then
    for _, lock in ipairs(KEYS) do
        local record = redis.call('HGET', lock, ARGV[1])
        local from, to = string.find(record, ARGV[3], 1, true)
        if from then
            redis.call('HSET', lock, ARGV[1], record:sub(1, from - 1) .. ARGV[4] .. record:sub(to + 1))
        end
    end
end
return 1
