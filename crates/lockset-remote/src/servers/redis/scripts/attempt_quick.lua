-- The fast path: one lock without holders or waiters, outside a quorum. It runs before the functions
-- below are defined, because defining them would take three times as long as the whole fast path.
-- It returns only the fence, and works with texts, because tables and numbers are slow to convert.

if #KEYS == 4 and ARGV[8] == '' and ARGV[10] == '0'
    and redis.pcall('EXISTS', KEYS[2], KEYS[1] .. ':void:' .. ARGV[1]) == 0
    and not redis.call('HGET', KEYS[1], SUM)
then
    local fields = redis.call('HGETALL', KEYS[1])
    local latest = #fields == 2 and fields[1] == 'fence' and fields[2]
        or #fields == 0 and greatest_recent()
    if latest then
        local time = redis.call('TIME')
        local text = time[1] .. string.sub('00000' .. time[2], -6)
        local fence, now = tonumber(text), string.sub(text, 1, -4)
        local is_open = not HOLDS_BACK or holds_nothing_back(now + 0, ARGV[4])
        if is_open and fence > tonumber(latest) then
            local ends = string.format('%.0f ', now + ARGV[4] + 1)
            redis.call('HSET', KEYS[1], 'fence', '0' .. text, ARGV[1],
                ends .. ARGV[2] .. ' ' .. now .. ' ' .. text .. '/' .. ARGV[4] .. ' ' .. ARGV[7])
            redis.call('PEXPIRE', KEYS[1], ARGV[4] + LINGER)
            add_recent(KEYS[1], text)
            return fence
        end
    end
end
