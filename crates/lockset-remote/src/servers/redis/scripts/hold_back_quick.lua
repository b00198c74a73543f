-- Returns whether the server certainly holds back no lock with this TTL. If it returns false,
-- hold_back.lua decides.
local function holds_nothing_back(now, ttl)
    local has_slots = not IS_SINGLE and string.find(RECENT, '{', #PREFIX + 1, true)
    local key = has_slots and RECENT .. ':server' or SERVER
    local state = replication and redis.pcall('HGET', key, 'state')
    if type(state) ~= 'string' then return false end
    local id, ready, since, noted = string.match(state, '^(%S+) (%d+) (%d+) (%d+)')
    return id and now >= ready + 0 and now >= since + ttl and now >= noted + 0
        and string.find(replication, id, 1, true)
end
