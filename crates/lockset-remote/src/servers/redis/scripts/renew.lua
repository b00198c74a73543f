-- Makes the lease last for the TTL from now. Returns 1, or 0 if the request no longer holds the
-- lock. The keys of the queues are left out on purpose: while a slot is being migrated, a node
-- refuses a call with several keys unless it has all of them.

return renew(ARGV[1], KEYS, tonumber(ARGV[2])) and 1 or 0
