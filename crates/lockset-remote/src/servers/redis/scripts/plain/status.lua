-- Like ../status.lua, for the plain key that belongs to this record. If another program holds the
-- lock, the holder has no id, and the key's PTTL in place of a record. Its value is never returned.
local function status_of(record)
    local key = PREFIX .. string.match(record, '^lockset:plain:{[^}]*}:(.*):holder$', #PREFIX + 1)
    local owner = owner_of(key)
    if not owner then return { now, '', {}, {} } end
    local left = redis.call('PTTL', key)
    local rest, fence = read_record(record, owner)
    if not rest then return { now, '', { { '', digits(left) } }, {} } end
    return { now, fence, { { owner, digits(now + math.max(left, 1)) .. rest } }, {} }
end
