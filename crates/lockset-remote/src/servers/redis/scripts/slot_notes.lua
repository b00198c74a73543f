-- KEYS[1] is a sorted set of the notes on a job's time slots. Adds the note ARGV[1], and removes
-- the notes in the other arguments.

redis.call('ZADD', KEYS[1], 0, ARGV[1])
for i = 2, #ARGV do redis.call('ZREM', KEYS[1], ARGV[i]) end
return 1
