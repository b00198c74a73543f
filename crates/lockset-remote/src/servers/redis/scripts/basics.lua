-- The locks of a request, the time, and how long an unused key is kept.

local KEEP = 2 * 24 * 60 * 60 * 1000

local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local micros = time[1] * 1000000 + time[2]

local locks = {}
for i = 1, #KEYS, 3 do locks[#locks + 1] = KEYS[i] end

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
local function renew(id, locks, ttl)
    local records = records_of(id, locks)
    if not records then return false end
    for i, lock in ipairs(locks) do
        local record = string.gsub(records[i], '^%d+', string.format('%.0f', now + ttl + 1))
        -- First, because a server that is out of memory accepts HSET only after a write that needs
        -- no memory.
        redis.call('PEXPIRE', lock, KEEP)
        redis.call('HSET', lock, id, record)
    end
    return true
end
