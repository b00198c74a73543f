-- The beginning of every script.

-- See `WITHOUT_INFO` in script.rs.
local lacks_info = ARGV[#ARGV] == '\255' and table.remove(ARGV)

-- Returns whether the user may call a command that locks can do without. Just calling it would add
-- a denial to ACL LOG each time. Redis 6.2 cannot be asked.
local function may(command, ...)
    if not redis.acl_check_cmd then return command ~= 'INFO' or not lacks_info end
    local is_known, is_allowed = pcall(redis.acl_check_cmd, command, ...)
    -- An unknown command causes no denial.
    return is_allowed or not is_known
end

-- Calls such a command. Returns a table if it is not allowed, or fails.
local function try(...)
    return may(...) and redis.pcall(...) or {}
end

-- A replica with `replica-read-only no` would accept the script's writes, and a master may become
-- such a replica while its connections stay open. Without INFO, role.rs checks the role instead.
local replication = not lacks_info and redis.pcall('INFO', 'replication')
if type(replication) ~= 'string' then
    replication = nil
elseif string.find(replication, 'role:slave', 1, true) then
    return redis.error_reply('READONLY the server is a replica, and locks need its master')
end

