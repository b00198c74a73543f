-- Returns the state of a lock: the time, its fence, {id, record} of each holder, and the same of
-- each waiter in the order of the queue.
local function status_of(lock)
    local fields, holders, fence = redis.call('HGETALL', lock), {}, ''
    for i = 1, #fields, 2 do
        if fields[i] == 'fence' then
            fence = fields[i + 1]
        elseif fields[i] ~= SUM then
            holders[#holders + 1] = { fields[i], fields[i + 1] }
        end
    end
    local waiters = {}
    for _, id in ipairs(redis.call('ZRANGE', queue_of(lock), 0, -1)) do
        local waiter = waiter_in(lock, id)
        if waiter.since then
            local text = string.format('%.0f %d %.0f 0 %s', end_of(waiter), waiter.weight,
                waiter.since, waiter.holder)
            waiters[#waiters + 1] = { id, text }
        end
    end
    return { now, fence, holders, waiters }
end
