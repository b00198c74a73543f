-- For report.lua. Returns the locks of a lease, and whether the server has the lease. If so, makes
-- it last for at least `left`, because the server may have lost its latest renewals.
local function confirm(id, keys, left)
    local records = records_of(id, keys)
    if records and string.match(records[1], '^%d+') - now < left then renew(id, keys, left) end
    return keys, records
end
