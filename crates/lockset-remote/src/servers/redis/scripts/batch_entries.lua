-- The entries of a batch. `attempt` and `release` are the scripts of the single calls.
--
-- KEYS has the key of each entry's holders, perhaps their other keys, and then RECENT. ARGV has the
-- five values below, the id of each entry, and in a quorum the floor of each entry.

-- KINDS has a letter for each entry: `a` for an attempt, `r` for a release. DETAILS has three
-- numbers for each entry.
local KINDS, TTL, CHANNEL, HOLDER, DETAILS = unpack(ARGV, 1, 5)
local COUNT = #KINDS
local IDS, FLOORS = 5, 5 + COUNT
local ATTEMPT = 97
local WHOLE = '1073741824' -- the weight and the limit of an exclusive request

local details

-- Returns the script of an entry, and its arguments.
local function entry(at)
    local id = ARGV[IDS + at]
    if string.byte(KINDS, at) ~= ATTEMPT then return release, { id, '' } end
    details = details or cjson.decode('[' .. DETAILS .. '0]')
    local serial, stay, time_left = unpack(details, 3 * at - 2, 3 * at)
    return attempt, {
        id, WHOLE, WHOLE, TTL, stay, CHANNEL, HOLDER, ARGV[FLOORS + at] or '', serial, '0',
        time_left, '0',
    }
end

-- Returns the answer for an entry that has failed.
local function failure(why)
    return { err = type(why) == 'table' and why.err or tostring(why) }
end
