-- Like ../confirm.lua. `keys` has the record and the plain key.
local function confirm(id, keys, left)
    local is_held = owner_of(keys[2]) == id
    if is_held and redis.call('PTTL', keys[2]) < left then
        for _, key in ipairs(keys) do redis.call('PEXPIRE', key, digits(left)) end
    end
    return { keys[1] }, is_held
end
