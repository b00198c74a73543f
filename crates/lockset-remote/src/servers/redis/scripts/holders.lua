-- The holders of a lock: how much they hold, and how one is added or removed.
--
-- A lock with many holders has their sum in the field SUM, so that a call need not read them all.
-- The sum has the form of an expired lease, in which Lockset 0.1.6 reads and writes it too. If a
-- lease was deleted without an update of the sum, the number of fields shows that.

-- The least number of holders for which the sum is stored.
local MANY = 8
-- How long a waiter keeps its place without an attempt, as in acquire.rs.
local PLACE = 30000

-- What this call knows of each lock: `out`, how much is held; `count`, the number of holders;
-- `soonest`, a time before which no lease expires; `fence`, which is nil for a forgotten lock; and
-- `is_summed`, whether SUM exists.
local known = {}

local function store_sum(lock, state)
    if state.count >= MANY then
        local sum = string.format('0 %.0f %.0f %d \n', state.out, state.soonest, state.count)
        redis.call('HSET', lock, SUM, sum)
    elseif state.is_summed then
        redis.call('HDEL', lock, SUM)
    end
    state.is_summed = state.count >= MANY
end

-- Returns a lock's state from its sum, or nil if the sum is missing or may be outdated.
local function read_sum(lock)
    local sum = redis.call('HGET', lock, SUM)
    if not sum then return nil end
    local out, soonest, count = string.match(sum, '^0 (%d+) (%d+) (%d+)')
    if tonumber(soonest) <= now or try('HLEN', lock) ~= count + 2 then return nil end
    return {
        out = tonumber(out), count = tonumber(count), soonest = tonumber(soonest),
        fence = tonumber(redis.call('HGET', lock, 'fence')), is_summed = true,
    }
end

-- The key with the time of the latest hand-over to a client whose lease then expired.
local function lapse_of(lock, client) return lock .. ':lapse:' .. client end

-- Records that a lease has expired, if it was handed over: see `is_silent` in queue.lua.
local function note_lapse(lock, record)
    local since, client = string.match(record, '^%d+ %d+ (%d+) %d+@(%x*)[/ ]')
    if since and tonumber(since) > noted(lapse_of(lock, client)) then
        note(lapse_of(lock, client), since, PLACE)
    end
end

-- Returns a lock's state from all its holders. Removes expired leases, and the old sum.
local function read_holders(lock)
    local state = { out = 0, count = 0, soonest = math.huge }
    local fields = redis.call('HGETALL', lock)
    for i = 1, #fields, 2 do
        local field, value = fields[i], fields[i + 1]
        if field == 'fence' then
            state.fence = tonumber(value)
        else
            local ends, weight = string.match(value, '^(%d+) (%d+)')
            if tonumber(ends) <= now then
                redis.call('HDEL', lock, field)
                note_lapse(lock, value)
                -- A record of Lockset 0.1.6 lacks the TTL.
                local ttl = string.match(value, '^%d+ %d+ %d+ [^ /]+/(%d+)')
                if ttl and not holds_nothing_back(now, ttl) then rule().note_expiry(lock, ttl) end
            else
                state.out = state.out + weight
                state.count = state.count + 1
                state.soonest = math.min(state.soonest, tonumber(ends))
            end
        end
    end
    -- A server that is out of memory may refuse this.
    if state.count >= MANY then pcall(store_sum, lock, state) end
    return state
end

local function survey(lock)
    known[lock] = known[lock] or read_sum(lock) or read_holders(lock)
    return known[lock]
end

-- Returns whether the holders of a lock leave room for a request.
local function has_room(lock, request)
    return survey(lock).out + request.weight <= request.limit
end

local function may_grant(request)
    for _, lock in ipairs(request.locks) do
        if not has_room(lock, request) then return false end
    end
    return not held_back(request)
end

-- In a quorum, the fence does not depend on the server's clock. So servers with the same latest
-- fence return the same next one.
local function next_fence(locks, floor)
    local latest, forgotten = 0, nil
    for _, lock in ipairs(locks) do
        local fence = survey(lock).fence
        if not fence and not forgotten then
            forgotten = tonumber(floor and redis.call('HGET', MEMBER, 'top') or greatest_recent())
        end
        latest = math.max(latest, fence or forgotten)
    end
    return math.max(floor or micros, latest + 1)
end

-- Grants a request all its locks for `ttl`, and returns the fence. A hand-over records the
-- waiter's `client` after the fence. Lockset 0.1.6 skips that word, and so the TTL at its end.
local function grant(id, request, ttl, client)
    local floor = tonumber(request.floor)
    local fence = next_fence(request.locks, floor)
    if floor then remember(fence, ttl) end
    local text, ends = digits(fence), now + ttl + 1
    local record = string.format('%.0f %d %.0f %s/%d %s', ends, request.weight, now,
        client and text .. '@' .. client or text, request.ttl, request.holder)
    for _, lock in ipairs(request.locks) do
        local state = survey(lock)
        redis.call('HSET', lock, 'fence', '0' .. text, id, record)
        if state.count == 0 then redis.call('PEXPIRE', lock, ttl + LINGER) else keep(lock, ttl) end
        state.fence = fence
        state.out = state.out + request.weight
        state.count = state.count + 1
        state.soonest = math.min(state.soonest, ends)
        store_sum(lock, state)
    end
    -- Only now, because this may forget locks that are free.
    for _, lock in ipairs(request.locks) do add_recent(lock, text) end
    return fence
end

-- Removes a request's lease from a lock. Returns whether it had one, even an expired one.
local function remove(lock, id)
    local record = redis.call('HGET', lock, id)
    local state = survey(lock)
    if redis.call('HDEL', lock, id) == 1 then
        state.out = state.out - string.match(record, '^%d+ (%d+)')
        state.count = state.count - 1
        if state.count == 0 then state.soonest = math.huge end
        store_sum(lock, state)
    end
    return record ~= false
end
