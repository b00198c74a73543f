-- Serves the waiters behind the request ARGV[1], in each queue in which that request is first.
-- Returns 1 if it has granted anything, and 0 if not.

-- `blocked` has the waiters without room, and `left` the locks whose queues a waiter has left.
local passed, blocked, left = 0, {}, {}

local function pass_in(lock)
    local place = 1
    while true do
        local id = redis.call('ZRANGE', queue_of(lock), place, place)[1]
        if not id then return end
        local waiter = waiter_in(lock, id)
        local is_gone = end_of(waiter) <= now
        if is_gone or not blocked[id] and may_grant(waiter) then
            if not is_gone and hand_over(id, waiter) then passed = 1 end
            dequeue(waiter.locks, id)
            for _, other in ipairs(waiter.locks) do left[#left + 1] = other end
        elseif #waiter.locks == 1 then
            return
        else
            blocked[id] = true
            place = place + 1
        end
    end
end

for _, lock in ipairs(locks) do
    if first_in(lock) == ARGV[1] then pass_in(lock) end
end
serve(left)
return passed
