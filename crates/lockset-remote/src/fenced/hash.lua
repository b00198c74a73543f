-- Stores the fence and gets, sets or clears the value, unless a newer fence is stored. Returns that
-- newer fence or nil, and the value that `get` has found or nil.
--
-- KEYS: the hash. ARGV: the fence, the expiry in milliseconds or 0 for none, the action, and the
-- value for `set`.

-- Lua's numbers are exact up to 53 bits, and a fence has 64 bits.
local function is_newer(a, b)
    if #a ~= #b then return #a > #b end
    return a > b
end

local key, fence, keep, action = KEYS[1], ARGV[1], tonumber(ARGV[2]), ARGV[3]
local newest = redis.call('HGET', key, 'fence')
if newest and is_newer(newest, fence) then return {newest, false} end

redis.call('HSET', key, 'fence', fence)
local found = false
if action == 'get' then
    found = redis.call('HGET', key, 'value')
elseif action == 'set' then
    redis.call('HSET', key, 'value', ARGV[4])
else
    redis.call('HDEL', key, 'value')
end
if keep > 0 then
    redis.call('PEXPIRE', key, keep)
else
    redis.call('PERSIST', key)
end
return {false, found}
