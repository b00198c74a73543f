-- A lock that is a plain key, as in `SET KEY ID NX PX TTL`. Other programs may set that key, too.
--
-- RECORD describes the holder, if that is a request of Lockset: `ID WEIGHT SINCE FENCE HOLDER`. It
-- expires with the lock, and counts only while the lock has the same id. LATEST is the greatest
-- fence of any plain key, or of those in one slot of a cluster.
local RECORD, KEY, LATEST = KEYS[1], KEYS[2], KEYS[3]

-- Returns the value of a lock, false if it is free, or true if its key is not a string.
local function owner_of(key)
    local value = redis.pcall('GET', key)
    if type(value) ~= 'table' then return value end
    -- The second call raises any other error.
    return string.find(value.err, 'WRONGTYPE', 1, true) ~= nil or redis.call('GET', key)
end

-- Returns a record without its id, and its fence. Returns nil unless it is the record of `id`.
local function read_record(record, id)
    local text = redis.call('GET', record) or ''
    local its_id, rest, fence = string.match(text, '^(%x+)( %d+ %d+ (%d+) .*)')
    if its_id == id then return rest, fence end
end

-- Makes the lock and its record last for the TTL from now.
local function extend(ttl)
    redis.call('PEXPIRE', KEY, digits(ttl + 1))
    redis.call('PEXPIRE', RECORD, digits(ttl + 1))
end
