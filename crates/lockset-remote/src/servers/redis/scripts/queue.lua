-- Holders, waiters, and how a lock passes from one to the next. redis.rs describes the keys.

-- Returns how much of a lock is held, its latest fence, the record of `id`, and when the next lease
-- expires. Removes expired leases.
local function survey(lock, id)
    local out, fence, mine, soonest = 0, 0, nil, nil
    local fields = redis.call('HGETALL', lock)
    for i = 1, #fields, 2 do
        local field, value = fields[i], fields[i + 1]
        if field == 'fence' then
            fence = tonumber(value)
        else
            local ends, weight = string.match(value, '^(%d+) (%d+)')
            if tonumber(ends) <= now then
                redis.call('HDEL', lock, field)
            else
                out = out + weight
                if field == id then mine = value end
                if not soonest or tonumber(ends) < soonest then soonest = tonumber(ends) end
            end
        end
    end
    return out, fence, mine, soonest
end

-- Returns whether the holders leave room for a request on all its locks. Also returns the latest of
-- their fences, the request's own record, and the earliest expiry of a lease that blocks it.
local function room(locks, id, weight, limit)
    local free, latest, mine, soonest = true, 0, nil, nil
    for _, lock in ipairs(locks) do
        local out, fence, record, first = survey(lock, id)
        mine = record
        if fence > latest then latest = fence end
        if out + weight > limit then
            free = false
            if first and (not soonest or first < soonest) then soonest = first end
        end
    end
    return free, latest, mine, soonest
end

-- In a quorum, the fence does not depend on the server's clock. So servers with the same latest
-- fence return the same next one.
local function next_fence(latest, floor)
    return math.max(floor or micros, latest + 1)
end

local function grant(locks, fence, id, weight, ttl, holder, floor)
    if floor then remember(fence, ttl) end
    local text = string.format('%.0f', fence)
    local record = string.format('%.0f %d %.0f %s %s', now + ttl + 1, weight, now, text, holder)
    for _, lock in ipairs(locks) do
        redis.call('HSET', lock, 'fence', text, id, record)
        redis.call('PEXPIRE', lock, KEEP)
    end
end

local function queue_of(lock) return lock .. ':queue' end
local function waiters_of(lock) return lock .. ':waiters' end

local function has_waiters(locks)
    for _, lock in ipairs(locks) do
        if redis.call('EXISTS', queue_of(lock)) == 1 then return true end
    end
    return false
end

local function first_in(lock)
    return redis.call('ZRANGE', queue_of(lock), 0, 0)[1]
end

local function dequeue(locks, id)
    for _, lock in ipairs(locks) do
        redis.call('ZREM', queue_of(lock), id)
        redis.call('HDEL', waiters_of(lock), id)
    end
end

-- Grants the locks to the first waiters, as long as each can have all its locks. Skips a waiter
-- that has not repeated its attempt in time, and one whose channel has no listener because its
-- connection is gone. So after a restart, the server grants nothing to waiters from its snapshot.
--
-- The listeners are counted before the grant, instead of using the result of PUBLISH, for two
-- reasons. A cluster delivers a message on every node, so a waiter on another node would receive it
-- without being counted. And the grant has to be written before it is published: if the server
-- refuses the write, the waiter must not have been told.
--
-- A waiter without a channel polls, and may have died unnoticed. So its lease lasts no longer than
-- its place in the queue, until its next attempt renews the lease for the whole TTL. In a quorum it
-- gets the whole TTL at once, because the server has to remember the longest TTL.
local function serve(locks)
    -- How much of each lock is held and its latest fence. Computed once and updated, because there
    -- may be many holders and waiters.
    local known, todo = {}, {}
    for i, lock in ipairs(locks) do todo[i] = lock end
    local function room_for(waiter)
        local latest = 0
        for _, lock in ipairs(waiter.locks) do
            if not known[lock] then
                local out, fence = survey(lock)
                known[lock] = { out = out, fence = fence }
            end
            if known[lock].out + waiter.weight > waiter.limit then return nil end
            latest = math.max(latest, known[lock].fence)
        end
        return latest
    end
    while #todo > 0 do
        local lock = table.remove(todo)
        local id = first_in(lock)
        local record = id and redis.call('HGET', waiters_of(lock), id)
        if id then
            local waiter = record and cjson.decode(record) or { ends = 0, locks = { lock } }
            local gone, served = waiter.ends <= now, false
            local turn = not gone
            for _, other in ipairs(waiter.locks) do
                turn = turn and first_in(other) == id
            end
            if turn then
                local latest, polls = room_for(waiter), waiter.channel == ''
                if latest then
                    gone = not polls and redis.call('PUBSUB', 'NUMSUB', waiter.channel)[2] == 0
                    served = not gone
                end
                if served then
                    local floor = tonumber(waiter.floor)
                    local fence = next_fence(latest, floor)
                    local ttl = waiter.ttl
                    if polls and not floor then ttl = math.min(ttl, waiter.ends - now) end
                    grant(waiter.locks, fence, id, waiter.weight, ttl, waiter.holder, floor)
                    for _, other in ipairs(waiter.locks) do
                        known[other].out, known[other].fence = known[other].out + waiter.weight, fence
                    end
                    local news = string.format('%s %.0f %.0f', id, fence, micros)
                    if not polls then redis.call('PUBLISH', waiter.channel, news) end
                end
            end
            if gone or served then
                dequeue(waiter.locks, id)
                for _, other in ipairs(waiter.locks) do todo[#todo + 1] = other end
            end
        end
    end
end
