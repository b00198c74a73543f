-- Compares the leases on which a client relies with the server's data: see reporter.rs. KEYS has the
-- keys of their renewals, and then RECENT. ARGV has a text for each lease: `ID KEYS AGE TTL KIND`.
-- AGE is the time since the server last confirmed the lease. KIND is `x` if the lease is exclusive
-- and not known to be lost.

-- Without INFO, the server keeps no marker.
if not replication then return 0 end

local first = 1
for _, lease in ipairs(ARGV) do
    local id, count, age, ttl, kind = string.match(lease, '^(%x+) (%d+) (%d+) (%d+) (%a)')
    local keys = {}
    for i = 1, count do keys[i] = KEYS[first + i - 1] end
    first = first + count
    local left = math.max(ttl - age, 1)
    local locks, is_held = confirm(id, keys, left)
    local server = server()
    -- A lease that was confirmed after the latest loss is missing only if it was revoked.
    local loss = not is_held and loss_within(server, age)
    if loss then
        local marker = read_marker(RECENT)
        mark_emptied(marker, loss)
        write_field(marker.key, 'lost', digits(loss))
        for _, lock in ipairs(locks) do note_forgotten(lock, now + left) end
    elseif is_held and kind == 'x' and math.max(server.since + ttl, server.ready) > now then
        for _, lock in ipairs(locks) do
            note(survived_of(lock), digits(server.since), ttl + GRACE)
        end
    end
end
return 1
