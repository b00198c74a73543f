-- The fast path: one lock without waiters. It runs before the functions below are defined.

if #KEYS == 3 and redis.call('EXISTS', KEYS[2]) == 0 then
    return redis.call('HDEL', KEYS[1], ARGV[1])
end
