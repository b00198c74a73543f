-- The time, and the leases of a request.

local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local micros = time[1] * 1000000 + time[2]

-- The keys of a call are three for each lock, and then RECENT.
local locks = {}
for i = 1, #KEYS - 1, 3 do locks[#locks + 1] = KEYS[i] end

local function digits(number) return string.format('%.0f', number) end

-- Makes a lock's key outlast a lease with this TTL, and the leases of the other holders. A user
-- without the permission for PTTL keeps the key for two days, which is twice the longest TTL.
local function keep(lock, ttl)
    local left = try('PTTL', lock)
    if type(left) ~= 'number' or left < 0 then left = 2 * 24 * 60 * 60 * 1000 end
    redis.call('PEXPIRE', lock, digits(math.max(left, ttl + LINGER)))
end

-- Returns the request's record in each of the locks, or nil if it does not hold all of them.
local function records_of(id, locks)
    local records = {}
    for i, lock in ipairs(locks) do
        local record = redis.call('HGET', lock, id)
        local ends = record and tonumber(string.match(record, '^%d+'))
        if not ends or ends <= now then return nil end
        records[i] = record
    end
    return records
end

-- Makes the request's lease on all these locks last for the TTL from now, if it still holds them.
-- Returns the fence of the lease, or nil.
local function renew(id, locks, ttl)
    local records = records_of(id, locks)
    if not records then return nil end
    local ends = now + ttl + 1
    for i, lock in ipairs(locks) do
        local before, rest = string.match(records[i], '^(%d+)(.*)')
        -- First, because a server that is out of memory accepts HSET only after a write that needs
        -- no memory.
        keep(lock, ttl)
        redis.call('HSET', lock, id, digits(ends) .. rest)
        -- The sum assumes that no lease gets shorter.
        if ends < tonumber(before) then redis.call('HDEL', lock, SUM) end
    end
    return tonumber(string.match(records[1], '^%d+ %d+ %d+ (%d+)'))
end

-- Returns whether a key that does not belong to the call may be written. While its slot is being
-- migrated, a missing key may be on the other node, and a second copy would stop the migration. Both
-- nodes refuse a command with two keys if one is missing.
local function may_write(key) return type(redis.pcall('EXISTS', key, KEYS[1])) == 'number' end

-- Stores a value in a key of its own, which expires after `time`, unless the slot is being migrated.
local function note(key, value, time)
    if not may_write(key) then return end
    -- For a server that is out of memory: see `renew`.
    redis.call('PEXPIRE', key, time)
    redis.call('HSET', key, 'value', value)
    redis.call('PEXPIRE', key, time)
end

-- Returns the number that `note` has stored, or 0.
local function noted(key)
    local value = redis.pcall('HGET', key, 'value')
    return type(value) == 'string' and tonumber(value) or 0
end

-- The key with the number below which the attempts of a request are void: see unacked.rs.
local function void_of(id) return locks[1] .. ':void:' .. id end
