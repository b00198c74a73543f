-- Scans about ARGV[3] keys from the cursor ARGV[1], for those with the pattern ARGV[2] and the type
-- ARGV[4]. Returns the id of the server process, the next cursor, and {key, state} of each lock
-- that has a holder. The keys do not belong to the call, so a cluster may refuse to read them. The
-- state is then nil.

local scan = redis.call('SCAN', ARGV[1], 'MATCH', ARGV[2], 'COUNT', ARGV[3], 'TYPE', ARGV[4])
local found = {}
for _, key in ipairs(scan[2]) do
    local is_read, status = pcall(status_of, key)
    if not is_read or #status[3] > 0 then found[#found + 1] = { key, is_read and status } end
end
return { run_id() or '', scan[1], found }
