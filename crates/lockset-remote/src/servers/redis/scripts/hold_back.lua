-- The rule for all forms of Redis: a server that may have forgotten a lease grants that lock to no
-- request until the lease must have ended.

-- In a cluster, each hash slot has a copy of the marker's state, so that a call need not search.
local COPY = string.find(RECENT, '{', #PREFIX + 1, true) and RECENT .. ':server'

-- The key with the end of a lease that the server is known to have forgotten.
local function forgotten_of(lock) return lock .. ':forgotten' end
-- The key with the SINCE of a loss that an exclusive lease has survived. So it had no other holder.
local function survived_of(lock) return lock .. ':survived' end

local known_server
local function server()
    if known_server then return known_server end
    local state = COPY and replication and redis.pcall('HGET', COPY, 'state')
    local copy = type(state) == 'string' and parse_state(state)
    if copy and copy.ready <= now and string.find(replication, copy.id, 1, true) then
        known_server = copy
        return copy
    end
    known_server = read_marker(RECENT)
    local is_local = COPY and replication and type(state) ~= 'table'
    if is_local and known_server.key ~= COPY and known_server.ready <= now and may_write(COPY) then
        redis.call('HSET', COPY, 'state', text_of(known_server))
        redis.call('PEXPIRE', COPY, LINGER)
    end
    return known_server
end

-- Holds a lock back until this time, at which a forgotten lease ends.
local function note_forgotten(lock, ends)
    if ends <= noted(forgotten_of(lock)) then return end
    note(forgotten_of(lock), digits(ends), digits(ends - now))
    known_server = read_marker(RECENT)
    known_server.noted = math.max(known_server.noted, ends)
    if not known_server.key then return end
    write_state(known_server)
    if COPY and COPY ~= known_server.key then redis.pcall('HDEL', COPY, 'state') end
end

-- Holds a lock back if its lease has expired only because the server has lost the renewals.
local function note_expiry(lock, ttl)
    local ends = server().since + ttl
    if ends > now then note_forgotten(lock, ends) end
end

-- The answers to an attempt: see attempt.lua.
local OUTCOMES = { new = 4, restarted = 5, promoted = 6, emptied = 7 }

-- Returns for how many milliseconds a request is held back, and the answer to its attempt. Returns
-- nil if it may be granted. A forgotten lease that no holder has reported is taken to have the
-- request's own TTL.
local function held_back(request)
    local server = server()
    local ready, ends = 0, 0
    for _, lock in ipairs(request.locks) do
        ends = math.max(ends, noted(forgotten_of(lock)))
        if server.since == 0 or noted(survived_of(lock)) ~= server.since then
            ready, ends = server.ready, math.max(ends, server.since + request.ttl)
        end
    end
    if ends > math.max(ready, now) then return ends - now, OUTCOMES[server.cause] end
    if ready > now then return ready - now, OUTCOMES.new end
end
