-- The fast path: one lock without holders or waiters, outside a quorum. It runs before the functions
-- below are defined, because defining them would take three times as long as the whole fast path.
-- It returns only the fence, and works with texts, because tables and numbers are slow to convert.

if #KEYS == 3 and ARGV[8] == '' then
    local fields = redis.call('HGETALL', KEYS[1])
    local latest = #fields == 0 and '0' or #fields == 2 and fields[1] == 'fence' and fields[2]
    if latest and redis.call('EXISTS', KEYS[2]) == 0 then
        local time = redis.call('TIME')
        local text = time[1] .. string.sub('00000' .. time[2], -6)
        local fence, now = tonumber(text), string.sub(text, 1, -4)
        if fence > tonumber(latest) then
            local ends = string.format('%.0f ', now + ARGV[4] + 1)
            redis.call('HSET', KEYS[1], 'fence', text, ARGV[1],
                ends .. ARGV[2] .. ' ' .. now .. ' ' .. text .. ' ' .. ARGV[7])
            -- If the fences differ only in their last eight digits, a grant of the last 100 seconds
            -- has set the expiry.
            if string.sub(latest, 1, -9) ~= string.sub(text, 1, -9) then
                redis.call('PEXPIRE', KEYS[1], '172800000') -- KEEP
            end
            return fence
        end
    end
end
