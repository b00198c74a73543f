-- Renews several leases. An argument is either a request's id, or a TTL and a number of keys, which
-- apply to the ids that follow. Returns a character for each lease: 1 if it is renewed, 0 if the
-- request no longer holds its locks, and ? after an error.

local call, sub = redis.pcall, string.sub
local ttl, count
-- The new end of the leases, and the latest old end that was found to be near it. Each is the
-- beginning of a record. Leases that are renewed together mostly have the same old end.
local ends, near

-- Returns whether a lease still lasts, and its end only moves forward within the same 100 seconds.
-- Its key then needs no new expiry, because the key outlasts the old end by LINGER.
local function is_near(before)
    local old, new = tonumber(string.match(before, '^(%d+) $')), now + ttl + 1
    return old and old > now and old <= new and old >= new - new % 100000
end

local function renew_quickly(id, lock)
    local record = call('HGET', lock, id)
    if type(record) ~= 'string' then return false end
    local before = sub(record, 1, #ends)
    if before ~= near and not is_near(before) then return false end
    near = before
    return call('HSET', lock, id, ends .. sub(record, #ends + 1)) == 0
end

local answers, first = {}, 1
for i = 1, #ARGV do
    local id = ARGV[i]
    if #id < 32 then
        ttl, count = string.match(id, '(%d+) (%d+)')
        ttl, count = tonumber(ttl), tonumber(count)
        ends, near = digits(now + ttl + 1) .. ' ', nil
    elseif count == 1 and renew_quickly(id, KEYS[first]) then
        answers[#answers + 1] = '1'
        first = first + 1
    else
        local keys = {}
        for k = 1, count do keys[k] = KEYS[first + k - 1] end
        local is_done, fence = pcall(renew, id, keys, ttl)
        answers[#answers + 1] = not is_done and '?' or fence and '1' or '0'
        first = first + count
    end
end
return table.concat(answers)
