-- Renews several leases. The arguments and the answer are those of ../renew_many.lua. KEYS has the
-- record and the plain key of each lease.

local answers, expiry = {}, nil

local function renew(id, record, key)
    if owner_of(key) ~= id then return '0' end
    redis.call('PEXPIRE', key, expiry)
    redis.call('PEXPIRE', record, expiry)
    return '1'
end

for _, id in ipairs(ARGV) do
    if #id < 32 then
        expiry = string.format('%.0f', string.match(id, '%d+') + 1)
    else
        local at = #answers + 1
        local is_done, answer = pcall(renew, id, KEYS[2 * at - 1], KEYS[2 * at])
        answers[at] = is_done and answer or '?'
    end
end
return table.concat(answers)
