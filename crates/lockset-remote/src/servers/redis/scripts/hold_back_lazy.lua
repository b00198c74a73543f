-- `define_rule` has server.lua and hold_back.lua. Defining their functions for each call would cost
-- a tenth of the speed, so that happens only while the server may hold something back.
local known_rule
local function rule()
    known_rule = known_rule or define_rule()
    return known_rule
end

local function held_back(request)
    if request.is_eager or holds_nothing_back(now, request.ttl) then return nil end
    return rule().held_back(request)
end
