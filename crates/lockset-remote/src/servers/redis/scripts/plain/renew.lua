-- Makes the lease last for the TTL from now. Returns 1, or 0 if the request no longer holds the
-- lock.

if owner_of(KEY) ~= ARGV[1] then return 0 end
extend(ARGV[2])
return 1
