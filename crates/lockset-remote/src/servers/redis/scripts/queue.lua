-- Waiters, and how a lock passes from one to the next. manual.md describes the keys.

local function queue_of(lock) return lock .. ':queue' end
local function waiters_of(lock) return lock .. ':waiters' end

-- The key with the time until which a connection's waiters keep their places: see group_poller.rs.
local function alive_of(lock, channel) return lock .. ':alive:' .. channel end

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

-- Returns when a waiter loses its place, unless an attempt comes first.
local function end_of(waiter)
    if waiter.ends > now or not waiter.deadline then return waiter.ends end
    return math.min(waiter.deadline, noted(alive_of(waiter.locks[1], waiter.channel)))
end

-- The requests that this call has read, by their ids. A request may have thousands of names.
local read = {}

-- Returns the request of a waiter in a lock's queue. If its record is missing, returns a request
-- that has lost its place.
local function waiter_in(lock, id)
    if read[id] then return read[id] end
    local record = redis.call('HGET', waiters_of(lock), id)
    local waiter = record and cjson.decode(record)
    if waiter and waiter.home then
        record = redis.call('HGET', waiters_of(waiter.home), id)
        waiter = record and cjson.decode(record)
    end
    read[id] = waiter or nil
    return waiter or { ends = 0, locks = { lock } }
end

-- Returns whether a waiter is first in all its queues. A waiter that is first stays first, so each
-- check continues where the previous one has ended.
local function has_turn(id, waiter)
    local at = waiter.checked or 1
    while waiter.locks[at] and first_in(waiter.locks[at]) == id do at = at + 1 end
    waiter.checked = at
    return not waiter.locks[at]
end

-- Returns whether a waiter seems dead: a lease that was handed over to its client has expired, and
-- neither the waiter nor its poller has made an attempt since that hand-over. All waiters that
-- poll count as one client, so such a waiter must also have missed several polls.
local function is_silent(waiter, client)
    if client == '' and now - waiter.seen < 500 then return false end
    for _, lock in ipairs(waiter.locks) do
        local handed = noted(lapse_of(lock, client))
        if handed > waiter.seen and handed > noted(alive_of(lock, waiter.channel)) - PLACE then
            return true
        end
    end
    return false
end

-- Grants a waiter its locks and tells it so, unless its channel has no listener because its
-- connection is gone. So after a restart, the server grants nothing to waiters from its snapshot.
-- A silent waiter is only told to queue again. Returns whether the locks were granted.
--
-- The listeners are counted before the grant, instead of using the result of PUBLISH, for two
-- reasons. A cluster delivers a message on every node, so a waiter on another node would receive it
-- without being counted. And the grant has to be written before it is published: if the server
-- refuses the write, the waiter must not have been told.
--
-- A waiter without a channel polls, and may have died unnoticed. So its lease lasts no longer than
-- its place in the queue, until its next attempt renews the lease for the whole TTL. In a quorum it
-- gets the whole TTL at once, because the server has to remember the longest TTL.
local function hand_over(id, waiter)
    local ttl, polls = waiter.ttl, waiter.channel == ''
    if not polls and redis.call('PUBSUB', 'NUMSUB', waiter.channel)[2] == 0 then return false end
    -- A waiter in the stored data of Lockset 0.1.2 or earlier lacks `seen`.
    local client = waiter.seen and string.sub(waiter.channel, -32)
    if client and is_silent(waiter, client) then
        if not polls then redis.call('PUBLISH', waiter.channel, id) end
        return false
    end
    if polls and not tonumber(waiter.floor) then ttl = math.min(ttl, waiter.ends - now) end
    local fence = grant(id, waiter, ttl, client)
    if not polls then
        redis.call('PUBLISH', waiter.channel, string.format('%s %.0f %.0f', id, fence, micros))
    end
    return true
end

-- Grants the locks to the first waiters, as long as each can have all its locks. Skips a waiter
-- that has not repeated its attempt in time.
local function serve_all(locks)
    -- `blocked` has the waiters without room. They get none later, because serving releases nothing.
    local todo, blocked = {}, {}
    for i, lock in ipairs(locks) do todo[i] = lock end
    while #todo > 0 do
        local lock = table.remove(todo)
        local id = first_in(lock)
        if id and not blocked[id] then
            local waiter = waiter_in(lock, id)
            local leaves = end_of(waiter) <= now
            if not leaves and has_room(lock, waiter) and has_turn(id, waiter) then
                leaves = may_grant(waiter)
                if leaves then hand_over(id, waiter) else blocked[id] = true end
            end
            if leaves then
                dequeue(waiter.locks, id)
                for _, other in ipairs(waiter.locks) do todo[#todo + 1] = other end
            end
        end
    end
end

-- While the slot is being migrated, the node refuses each missing key, such as the queue that the last
-- waiter has just left. Serving then stops there. Other waiters attempt again when the slot has moved.
local function serve(locks)
    local may_be_cluster = string.find(RECENT, '{', 1, true)
    if may_be_cluster and not may_write(KEYS[1] .. ':missing') then return pcall(serve_all, locks) end
    serve_all(locks)
end
