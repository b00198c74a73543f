-- Returns whether the fast paths may grant a lease: the server holds back no lock with this TTL.
-- If not, hold_back.lua decides.
local function holds_nothing_back(now, ttl)
    if not HOLDS_BACK then return true end
    local key = IS_SINGLE and SERVER or RECENT .. ':server'
    local state = replication and redis.pcall('HGET', key, 'state')
    if type(state) ~= 'string' then return false end
    local id, ready, since, noted = string.match(state, '^(%S+) (%d+) (%d+) (%d+)')
    return id and now >= ready + 0 and now >= since + ttl and now >= noted + 0
        and string.find(replication, id, 1, true)
end
