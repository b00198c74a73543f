-- Runs attempts and releases of exclusive locks in their order, and returns an answer or an error
-- for each. The result is the same as that of single calls. An entry that the fast path declines
-- goes to `attempt` or `release`, which are the scripts of those calls: see batch.rs.

local call, byte = redis.call, string.byte
local answers = {}

-- A run is a sequence of entries on the fast path. Its grants share one reading of the clock, and
-- `finish_run` does the work that they have in common. `recent` has fences and locks for RECENT,
-- beginning with the greatest fence, and `freed` has the locks that were released. The other values
-- are set by the first attempt of the run.
local recent, freed = {}, {}
local stored, fence, greatest, before_fence, after_fence, record, lifetime, clock, forgotten, member
local server_info, is_open

-- Returns whether these entries have neither waiters nor void notes.
local function are_plain(from, to)
    local keys, n = {}, 0
    for i = from, to do
        n = n + 1
        keys[n] = KEYS[i] .. ':queue'
        if byte(KINDS, i) == ATTEMPT then
            n = n + 1
            keys[n] = KEYS[i] .. ':void:' .. ARGV[IDS + i]
        end
    end
    return redis.pcall('EXISTS', unpack(keys)) == 0
end

-- Returns what the server remembers of its quorum, or false unless INFO shows a member's process.
local function read_member()
    local known = call('HMGET', MEMBER, 'base', 'run', 'top', 'longest')
    server_info = server_info or try('INFO', 'server')
    return known[1] and known[2] and known[3] and known[4] and type(server_info) == 'string'
        and string.find(server_info, '\nrun_id:' .. known[2] .. '\r', 1, true)
        and { base = known[1] + 0, top = known[3] + 0, longest = known[4] + 0 }
        or false
end

local function begin_run(floor)
    if floor then member = read_member() end
    local time = call('TIME')
    clock = time[1] .. string.sub('00000' .. time[2], -6)
    local now = string.sub(clock, 1, -4)
    before_fence = string.format('%.0f %s %s ', now + TTL + 1, WHOLE, now)
    after_fence = '/' .. TTL .. ' ' .. HOLDER
    is_open = not HOLDS_BACK or holds_nothing_back(now + 0, TTL)
    lifetime = string.format('%d', TTL + LINGER)
    stored, fence, greatest = '0' .. clock, clock + 0, 0
    record = before_fence .. clock .. after_fence
end

local may_peek = may('HRANDFIELD', KEYS[1])

-- Grants a lock without holders, and returns the fence. Returns nothing if it declines.
local function take(lock, id, floor)
    if not may_peek then return end
    -- Unlike HGETALL, this costs the same however many holders there are.
    local fields = redis.pcall('HRANDFIELD', lock, '2', 'WITHVALUES')
    if fields.err or fields[3] then return end
    if not clock then begin_run(floor) end
    if not is_open then return end
    if floor then
        stored, fence, record = '0' .. floor, floor + 0, before_fence .. floor .. after_fence
        if not member or fence <= member.base then return end
    end
    local latest = fields[2]
    if latest then
        -- Texts of one length compare as their numbers do, and are faster.
        if fields[1] ~= 'fence' or #latest ~= #stored or latest >= stored then return end
    else
        forgotten = forgotten or floor and member.top or greatest_recent() + 0
        if forgotten >= fence then return end
    end
    call('HSET', lock, 'fence', stored, id, record)
    if fence > greatest then greatest, recent[1], recent[2] = fence, floor or clock, lock end
    -- RECENT has counted a lock that has a key. It needs only the greatest of the new fences.
    if not latest then
        recent[#recent + 1] = floor or clock
        recent[#recent + 1] = lock
    end
    call('PEXPIRE', lock, lifetime)
    return fence
end

-- Records the grants of a run, and only then forgets locks. So a lock that `take` finds missing was
-- forgotten before the run, and `forgotten` is a bound for its fence.
local function finish_run()
    if recent[1] then
        if member and greatest > member.top then call('HSET', MEMBER, 'top', recent[1]) end
        if member and TTL + 0 > member.longest then call('HSET', MEMBER, 'longest', TTL) end
        if call('ZADD', RECENT, 'GT', unpack(recent)) > 0 then
            for _, oldest in ipairs(call('ZRANGE', RECENT, '0', IS_SINGLE and '-1001' or '-2')) do
                call('ZREM', RECENT, oldest)
                forget(oldest)
            end
        end
    end
    -- A list that is not full has dropped no lock.
    if not freed[1] or IS_SINGLE and not call('ZRANGE', RECENT, '999', '999')[1] then return end
    for i = 1, #freed do
        if not call('ZRANK', RECENT, freed[i]) then forget(freed[i]) end
    end
end

-- The next entry.
local at = 1

-- Runs entries until the fast path declines one. `is_checked` says that all of them are plain.
local function run(is_checked)
    while at <= COUNT and (is_checked or are_plain(at, at)) do
        local lock, id = KEYS[at], ARGV[IDS + at]
        if byte(KINDS, at) == ATTEMPT then
            answers[at] = take(lock, id, ARGV[FLOORS + at])
            if not answers[at] then return end
        else
            answers[at] = call('HDEL', lock, id)
            freed[#freed + 1] = lock
        end
        at = at + 1
    end
end

-- Runs the script of a single call for the next entry.
local function alone()
    local lock = KEYS[at]
    local script, args = entry(at)
    return script({ lock, lock .. ':queue', lock .. ':waiters', RECENT }, args)
end

while at <= COUNT do
    local first = at
    -- A single call may begin a queue, so only the first run can check all entries at once.
    local is_ok, result = pcall(run, at == 1 and are_plain(1, COUNT))
    local is_finished, why = pcall(finish_run)
    if not is_finished then
        for i = first, at - 1 do answers[i] = failure(why) end
    end
    if at > COUNT then break end
    if is_ok then is_ok, result = pcall(alone) end
    answers[at] = is_ok and result or failure(result)
    at = at + 1
    recent, freed, clock, forgotten = {}, {}, nil, nil
end
return answers
