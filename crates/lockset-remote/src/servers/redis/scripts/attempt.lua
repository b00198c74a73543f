-- Grants the locks if they are free. Otherwise queues the request, if it wants to wait. A client
-- that has lost the answer or the push may repeat the call. It gets the same answer, and its lease
-- is renewed, because the client counts the lease from the latest call.
--
-- Returns {1, fence, 0, time, known} if granted, and {0, milliseconds until a lease expires, place
-- in the queue or 0, time, known} if not. The time is the server's, in microseconds. `known` is 1
-- if the request had a lease or a place before this call. In a quorum, the first number may also be
-- 2, if the server is not a member, or 3: see `voted_for`. It is 4 to 7 if the lock has room, but
-- is held back for these milliseconds: see hold_back.lua.

local id, ttl, stay = ARGV[1], tonumber(ARGV[4]), tonumber(ARGV[5])
local request = {
    weight = tonumber(ARGV[2]), limit = tonumber(ARGV[3]), ttl = ttl, channel = ARGV[6],
    holder = ARGV[7], floor = ARGV[8], locks = locks, is_eager = not HOLDS_BACK or nil,
}
local serial, voids_earlier = ARGV[9], ARGV[10] == '1'
local time_left, is_for_group = tonumber(ARGV[11]), ARGV[12] == '1'

-- Up to this number of names, each queue has the whole request.
local FEW = 8

if tonumber(serial) < noted(void_of(id)) then return { 0, 0, 0, micros, 0 } end
if voids_earlier then note(void_of(id), serial, LINGER) end

-- The least fence for a request in a quorum, which must exceed every fence that this server has
-- forgotten. A server that is not a member grants nothing, because it may have forgotten a grant.
if request.floor ~= '' then
    local base = base_of_member()
    if not base then return { 2, 0, 0, 0, 0 } end
    request.floor = digits(math.max(request.floor, base + 1))
end

local before = redis.call('HGET', waiters_of(locks[1]), id)

local function enqueue()
    request.since = before and cjson.decode(before).since or now
    request.seen = now
    request.ends = now + stay
    if #locks == 1 and request.channel ~= '' then request.deadline = now + time_left end
    -- Lets the waiter keep its place if the server is out of memory: see `renew`.
    if before then redis.call('PEXPIRE', waiters_of(locks[1]), LINGER) end
    local whole = cjson.encode(request)
    for i, lock in ipairs(locks) do
        -- With many names, the other queues only say where the request is. Such a part has the
        -- limit 0, as in Lockset 0.1.6, so it can never be granted by itself.
        local record = (i == 1 or #locks <= FEW) and whole or cjson.encode({
            home = locks[1], locks = { lock }, ends = request.ends, since = request.since,
            weight = request.weight, limit = 0, holder = '\n',
        })
        local last = redis.call('ZREVRANGE', queue_of(lock), 0, 0, 'WITHSCORES')[2] or 0
        redis.call('ZADD', queue_of(lock), 'NX', last + 1, id)
        redis.call('HSET', waiters_of(lock), id, record)
        redis.call('PEXPIRE', queue_of(lock), LINGER)
        redis.call('PEXPIRE', waiters_of(lock), LINGER)
    end
end

local function granted(fence, known)
    return { 1, fence, 0, micros, known and 1 or 0 }
end

-- Returns the id of a holder of one of the locks.
local function rival()
    for _, lock in ipairs(locks) do
        local fields = redis.call('HGETALL', lock)
        for i = 1, #fields, 2 do
            if fields[i] ~= 'fence' then return fields[i] end
        end
    end
end

local function busy()
    local soonest = math.huge
    for _, lock in ipairs(locks) do
        if not has_room(lock, request) then soonest = math.min(soonest, survey(lock).soonest) end
    end
    local place = redis.call('ZRANK', queue_of(locks[1]), id)
    local left, outcome = held_back(request)
    if left and soonest == math.huge then
        return { outcome, left, place and place + 1 or 0, micros, before and 1 or 0 }
    end
    local held = soonest == math.huge and 1000 or soonest - now
    local owner = request.floor ~= '' and not has_waiters(locks) and rival()
    if owner then return voted_for(owner, held) end
    return { 0, math.min(held, left or held), place and place + 1 or 0, micros, before and 1 or 0 }
end

local function is_free() return not has_waiters(locks) and may_grant(request) end

if is_for_group and has_waiters(locks) then
    note(alive_of(locks[1], request.channel), digits(now + PLACE), PLACE)
    redis.call('PEXPIRE', queue_of(locks[1]), LINGER)
    redis.call('PEXPIRE', waiters_of(locks[1]), LINGER)
end

local fence = renew(id, locks, ttl)
if fence then return granted(fence, true) end
if is_free() then return granted(grant(id, request, ttl), before) end
if stay > 0 then enqueue() end
-- Serve the queue: earlier waiters may be gone, or an expired lease may have freed the lock for
-- them.
serve(locks)
fence = renew(id, locks, ttl)
if fence then return granted(fence, before) end
if is_free() then return granted(grant(id, request, ttl), before) end
return busy()
