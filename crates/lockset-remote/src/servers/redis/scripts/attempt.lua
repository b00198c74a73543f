-- Grants the locks if they are free. Otherwise queues the request, if it wants to wait. A client
-- that has lost the answer or the push may repeat the call. It gets the same answer, and its lease
-- is renewed, because the client counts the lease from the latest call.
--
-- Returns {1, fence, 0, time} if granted, and {0, milliseconds until a lease expires, place in the
-- queue or 0, time} if not. The time is the server's, in microseconds.

local id, weight, limit, ttl = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local stay, channel, holder = tonumber(ARGV[5]), ARGV[6], ARGV[7]

-- The least fence for a request in a quorum, which must exceed every fence that this server has
-- forgotten. A server that is not a member grants nothing, because it may have forgotten a grant.
local floor = tonumber(ARGV[8])
if floor then
    local base = base_of_member()
    if not base then return { 2, 0, 0, 0 } end
    floor = math.max(floor, base + 1)
end

local function enqueue()
    local since = now
    local before = redis.call('HGET', waiters_of(locks[1]), id)
    if before then
        since = cjson.decode(before).since
        -- Lets the waiter keep its place if the server is out of memory: see `renew`.
        redis.call('PEXPIRE', waiters_of(locks[1]), KEEP)
    end
    local record = cjson.encode({
        ends = now + stay, since = since, weight = weight, limit = limit, ttl = ttl,
        channel = channel, holder = holder, locks = locks,
        floor = floor and string.format('%.0f', floor) or '',
    })
    for _, lock in ipairs(locks) do
        local last = redis.call('ZREVRANGE', queue_of(lock), 0, 0, 'WITHSCORES')[2] or 0
        redis.call('ZADD', queue_of(lock), 'NX', last + 1, id)
        redis.call('HSET', waiters_of(lock), id, record)
        redis.call('PEXPIRE', queue_of(lock), KEEP)
        redis.call('PEXPIRE', waiters_of(lock), KEEP)
    end
end

local function answer(is_last)
    local free, latest, mine, soonest = room(locks, id, weight, limit)
    if mine and renew(id, locks, ttl) then
        local fence = string.match(mine, '^%d+ %d+ %d+ (%d+)')
        return { 1, tonumber(fence), 0, micros }
    end
    local is_waited_for = has_waiters(locks)
    if free and not is_waited_for then
        local fence = next_fence(latest, floor)
        grant(locks, fence, id, weight, ttl, holder, floor)
        return { 1, fence, 0, micros }
    end
    if is_last or not (is_waited_for or stay > 0) then
        local place = redis.call('ZRANK', queue_of(locks[1]), id)
        return { 0, (soonest or now + 1000) - now, place and place + 1 or 0, micros }
    end
end

local first = answer(false)
if first then return first end
if stay > 0 then enqueue() end
-- Serve the queue: earlier waiters may be gone, or an expired lease may have freed the lock for
-- them.
serve(locks)
return answer(true)
