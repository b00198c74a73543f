-- Runs attempts and releases of plain keys in their order, and returns an answer or an error for
-- each. KEYS has all records, then all plain keys, and then LATEST.

LATEST = KEYS[#KEYS]
local answers = {}
for at = 1, COUNT do
    RECORD, KEY, locks[1] = KEYS[at], KEYS[COUNT + at], KEYS[at]
    local script, args = entry(at)
    local is_ok, result = pcall(script, nil, args)
    answers[at] = is_ok and result or failure(result)
end
return answers
