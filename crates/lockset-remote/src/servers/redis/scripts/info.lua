-- What INFO says about the server's process.

-- Returns a field of the server's INFO, or nil if the user lacks the permission for INFO.
local function info(section, field)
    local text = try('INFO', section)
    if type(text) == 'string' then return string.match(text, '\n' .. field .. ':([^\r]*)') end
end

-- A batch asks only once.
local known_run_id
local function run_id()
    known_run_id = known_run_id or info('server', 'run_id')
    return known_run_id
end

local function is_promoted() return (info('replication', 'second_repl_offset') or '-1') ~= '-1' end

-- Returns a time by which the process that wrote this server's data had stopped granting. That is
-- the start of this process, unless it has been a replica. The uptime is in whole seconds, and may
-- be almost a second too long.
local function restart()
    if is_promoted() then return now end
    local uptime = tonumber(info('server', 'uptime_in_seconds')) or 0
    return now - math.max(uptime - 1, 0) * 1000
end
