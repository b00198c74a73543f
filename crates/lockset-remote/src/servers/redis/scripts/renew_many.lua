-- Renews several leases. Each argument is a request's id, directly followed by its TTL, a space and
-- the number of its keys. Returns a character for each lease: 1 if it is renewed, 0 if the request
-- no longer holds its locks, and ? after an error.

local call, match, sub = redis.pcall, string.match, string.sub

-- Moves only the end in the record of a single lock. That is enough if the end gets later and stays
-- in the same 100 seconds, because the key outlasts the earlier end by LINGER.
local function renew_quickly(id, lock, ends)
    local record = call('HGET', lock, id)
    if type(record) ~= 'string' or sub(record, 1, #ends - 5) ~= sub(ends, 1, -6) then return false end
    local before = tonumber(match(record, '^%d+'))
    if before <= now or before > tonumber(ends) then return false end
    return call('HSET', lock, id, ends .. sub(record, #ends + 1)) == 0
end

local answers, first = {}, 1
local terms, ttl, count, ends
for i, argument in ipairs(ARGV) do
    local id = sub(argument, 1, 32)
    if sub(argument, 33) ~= terms then
        terms = sub(argument, 33)
        ttl, count = match(terms, '(%d+) (%d+)')
        ttl, count = tonumber(ttl), tonumber(count)
        ends = digits(now + ttl + 1)
    end
    if count == 1 and renew_quickly(id, KEYS[first], ends) then
        answers[i] = '1'
    else
        local keys = {}
        for k = 1, count do keys[k] = KEYS[first + k - 1] end
        local is_done, fence = pcall(renew, id, keys, ttl)
        answers[i] = not is_done and '?' or fence and '1' or '0'
    end
    first = first + count
end
return table.concat(answers)
