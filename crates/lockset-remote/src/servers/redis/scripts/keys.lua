-- How long keys stay, and how a lock's fence outlives the lock's key. manual.md describes the keys.
-- PREFIX and HOLDS_BACK are the store's settings: see `Scripts::new`.

-- How long a key stays after the end of its last lease, in milliseconds.
local LINGER = 600000
local MEMBER = PREFIX .. 'lockset:member'
-- The server's marker: see server.lua.
local SERVER = PREFIX .. 'lockset:server'
-- The field of a lock that sums up its holders: see holders.lua.
local SUM = '00000000000000000000000000000000'
-- Locks that were granted lately, each with one of its fences. Its greatest fence is at least that of
-- any lock whose key is gone.
local RECENT = KEYS[#KEYS]
local IS_SINGLE = RECENT == PREFIX .. 'lockset:recent'

-- Deletes a lock's key if the lock is free. The key need not belong to the call, so a cluster may
-- refuse to read it. It then expires later.
--
-- A stored fence begins with 0 if RECENT has counted it. Stored data may have fences without it,
-- whose keys have to stay until they expire.
local function forget(lock)
    if redis.pcall('HGET', lock, SUM) then return end
    local fields = redis.call('HGETALL', lock)
    if #fields ~= 2 or fields[1] ~= 'fence' or string.sub(fields[2], 1, 1) ~= '0' then return end
    redis.call('HDEL', lock, 'fence')
end

-- Records the fence of a lock that is held now. Forgets the oldest lock if there are too many.
local function add_recent(lock, fence)
    if redis.call('ZADD', RECENT, 'GT', fence, lock) == 0 then return end
    local oldest = redis.call('ZRANGE', RECENT, '0', IS_SINGLE and '-1001' or '-2')[1]
    if oldest then
        redis.call('ZREM', RECENT, oldest)
        forget(oldest)
    end
end

local function greatest_recent()
    return redis.call('ZRANGE', RECENT, '-1', '-1', 'WITHSCORES')[2] or '0'
end
