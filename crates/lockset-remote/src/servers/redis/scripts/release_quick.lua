-- The fast path: one lock without waiters. It runs before the functions below are defined.

if #KEYS == 4 and ARGV[2] == '' and redis.call('EXISTS', KEYS[2]) == 0
    and not redis.call('HGET', KEYS[1], SUM)
then
    local held = redis.call('HDEL', KEYS[1], ARGV[1])
    if not redis.call('ZRANK', RECENT, KEYS[1]) then forget(KEYS[1]) end
    return held
end
