-- What a server knows about its own losses. manual.md describes the rule, and hold_back.lua applies
-- it to a lock.
--
-- The *marker* is a hash. Its field `state` is `ID READY SINCE NOTED CAUSE`:
--   ID     the server's replication id, which changes with each restart and each promotion
--   READY  the end of the time in which holders can report their leases
--   SINCE  the server may have forgotten leases that were granted or renewed until this time
--   NOTED  the latest end of any lease that is known to be forgotten
--   CAUSE  `new`, `restarted`, `promoted` or `emptied`
-- `process` is the server's `run_id`, and `lost` a time until which it may have lost time slots.

-- How long holders have to report, in milliseconds. That is enough to connect several times.
local GRACE = 2000
-- How many hash slots a node of a cluster tries for its marker.
local CANDIDATES = 256
-- The channel to which all connections subscribe.
local ALL = PREFIX .. 'lockset:push:all'

-- Redis 6.2 cannot raise a table. `has_code` in error.rs finds the code in this text.
local function fail(code, why) error('ERR -' .. code .. ' ' .. why, 0) end

local function parse_state(state)
    local id, ready, since, noted, cause = (state or ''):match('^(%S+) (%d+) (%d+) (%d+) (%a+)')
    return id and { id = id, ready = ready + 0, since = since + 0, noted = noted + 0, cause = cause }
end

local function text_of(server)
    return string.format('%s %.0f %.0f %.0f %s', server.id, server.ready, server.since, server.noted,
        server.cause)
end

local function candidate(number)
    return number == 0 and SERVER or PREFIX .. 'lockset:{' .. number .. '}:server'
end

-- Returns the candidates that a node of a cluster may read. Each has a spare copy of the marker, so
-- that the node still knows itself when some of its hash slots have moved.
local known_spares
local function spares()
    if known_spares then return known_spares end
    known_spares = {}
    if info('cluster', 'cluster_enabled') ~= '1' then return known_spares end
    -- With a hash tag in the prefix, all candidates are in one hash slot.
    for number = 0, string.find(PREFIX, '{', 1, true) and 0 or CANDIDATES do
        local key = candidate(number)
        if type(redis.pcall('EXISTS', key)) == 'number' then table.insert(known_spares, key) end
    end
    return known_spares
end

-- Sets a field of the marker with this key.
local function write_field(key, field, value)
    redis.call('HSET', key, field, value)
    for _, spare in ipairs(spares()) do redis.call('HSET', spare, field, value) end
end

local function write_state(server) write_field(server.key, 'state', text_of(server)) end

-- If this process has written a spare copy, makes it the marker with this key, and returns its state.
local function restore_marker(key)
    for _, spare in ipairs(spares()) do
        local copy = redis.call('HMGET', spare, 'process', 'lost', 'state')
        if copy[1] == run_id() and copy[3] then
            write_field(key, 'process', copy[1])
            write_field(key, 'lost', copy[2] or '0')
            write_field(key, 'state', copy[3])
            return parse_state(copy[3])
        end
    end
end

-- Returns whether all data of this node of a cluster was written or migrated since its start.
local function has_started_empty()
    return spares()[1] and not is_promoted() and info('persistence', 'aof_enabled') == '0'
        and info('persistence', 'rdb_last_load_keys_loaded') == '0'
end

-- Returns the key of the marker, and its state. A node of a cluster has one marker for all its hash
-- slots: the first candidate that it may read. The last resort is in the slot of the key `near`.
local function find_marker(near)
    local key = SERVER
    for next = 1, CANDIDATES + 2 do
        local state = redis.pcall('HGET', key, 'state')
        if type(state) ~= 'table' then return key, state end
        -- The second call raises any other error.
        if not string.find(state.err, 'local') and not string.find(state.err, 'slot') then
            return key, redis.call('HGET', key, 'state')
        end
        key = next > CANDIDATES and near .. ':server' or candidate(next)
    end
    fail('TRYAGAIN', 'the slot is being migrated')
end

-- Returns why a server has no marker. The statistics count the flushes of all databases, and keep
-- no time. So a flush counts only while another connection may have had a lease.
local function cause_without_marker(near)
    if info('commandstats', 'cmdstat_flushdb') or info('commandstats', 'cmdstat_flushall') then
        return (try('PUBSUB', 'NUMSUB', ALL)[2] or 0) > 1 and 'emptied' or 'new'
    end
    -- The stored data of Lockset 0.1.6 has no marker.
    return is_promoted() and redis.call('EXISTS', near) == 0 and 'promoted' or 'new'
end

-- Returns the state of the marker, with its `key`. If another process has written the marker, or if
-- there is none, writes a new one, and asks all holders to report.
local function read_marker(near)
    local key, state = find_marker(near)
    local server = parse_state(state)
    if not replication then
        if HOLDS_BACK then fail('NOINFO', 'a script cannot call INFO') end
        return server or { ready = 0, since = 0, noted = 0 }
    end
    local id = string.match(replication, 'master_replid:%x+') or 'run_id:' .. run_id()
    if not server or server.id ~= id then
        -- A hash slot may have taken the marker away, or brought that of another node.
        server = restore_marker(key) or not has_started_empty() and server or nil
    end
    if server and server.id == id and server.ready <= now + GRACE then
        server.key = key
        return server
    end
    local is_same = server and (server.id == id
        or redis.call('HGET', key, 'process') == run_id() and not is_promoted())
    if is_same then
        -- The first replica has come, the last one has left, or the clock was set back.
        server.ready, server.since = math.min(server.ready, now + GRACE), math.min(server.since, now)
    else
        local cause = not server and cause_without_marker(near)
            or is_promoted() and 'promoted' or 'restarted'
        local since = cause == 'new' and 0 or cause == 'restarted' and restart() or now
        local noted = server and server.noted or 0
        server = { ready = now + GRACE, since = since, noted = noted, cause = cause }
        write_field(key, 'process', run_id())
        -- A log of all writes loses at most its last moments, in a power cut.
        if cause ~= 'restarted' or info('persistence', 'aof_enabled') ~= '1' then
            write_field(key, 'lost', digits(since))
        end
        try('PUBLISH', ALL, 'report')
    end
    server.id, server.key = id, key
    write_state(server)
    return server
end

-- Returns a time by which the server had lost the data that a client saw `age` milliseconds ago.
-- Returns nil if the marker is older than that. Grants begin at READY, so half of GRACE can allow
-- for the time that the client's call has taken.
local function loss_within(server, age)
    local seen, noticed = now - age, server.ready - GRACE
    if seen >= noticed + GRACE / 2 then return nil end
    if server.cause ~= 'new' then return server.since end
    local start = restart()
    return start > seen and math.min(start, noticed) or noticed
end

-- Records that a server which took itself for new has lost its data by this time.
local function mark_emptied(server, since)
    if server.cause ~= 'new' then return end
    server.cause, server.since = 'emptied', since
    write_field(server.key, 'lost', digits(since))
    write_state(server)
end
