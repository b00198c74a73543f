-- Releases what the request holds and its place in the queue, and serves the waiters. Returns 1 if
-- it held all its locks, 0 if not. ARGV[2] is a serial number if an attempt may still be on its way.

local id, held = ARGV[1], 1
for _, lock in ipairs(locks) do
    if not remove(lock, id) then held = 0 end
end
if ARGV[2] ~= '' then note(void_of(id), ARGV[2], LINGER) end
if has_waiters(locks) then
    dequeue(locks, id)
    -- If serving the next waiter fails, the lock has been released all the same, and the error says
    -- so. The waiters attempt again before long.
    local is_served, why = pcall(serve, locks)
    if not is_served then
        why = type(why) == 'table' and why.err or tostring(why)
        return redis.error_reply('ERR the lock is released, but no waiter was served: ' .. why)
    end
end
for _, lock in ipairs(locks) do
    if survey(lock).count == 0 and not redis.call('ZRANK', RECENT, lock) then forget(lock) end
end
return held
