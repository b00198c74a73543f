-- Deletes the key if it has the request's id. Returns 1 if it did so, and 0 if not. ARGV[2] is a
-- serial number if an attempt may still be on its way.

local id = ARGV[1]
local is_held = owner_of(KEY) == id
if is_held then redis.call('DEL', KEY) end
if read_record(RECORD, id) then redis.call('DEL', RECORD) end
if ARGV[2] ~= '' then note(void_of(id), ARGV[2], LINGER) end
if not is_held then return 0 end

-- Redisson's waiters sleep until the key would expire, unless they get this message. The release
-- does not depend on the permission for their channel.
local tagged = string.find(KEY, '{', 1, true) and KEY or '{' .. KEY .. '}'
local channel = 'redisson_lock__channel:' .. tagged
local listeners = try('PUBSUB', 'NUMSUB', channel)[2]
if listeners and listeners > 0 then try('PUBLISH', channel, '0') end
return 1
