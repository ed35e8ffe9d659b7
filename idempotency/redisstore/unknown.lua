-- Marks a record UNKNOWN and releases it. The owner's token is kept so that a
-- repeated call is recognized.
-- KEYS[1] is the record. ARGV: owner, reason, retry delay in ms, retention in
-- ms.
-- Returns 0 if the record is missing, is SUCCESS or has a different owner,
-- otherwise 1.
local st, own = unpack(redis.call('HMGET', KEYS[1], 'st', 'own'))
if not st or st == 'S' or own ~= ARGV[1] then
  return 0
end
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
redis.call('HSET', KEYS[1], 'st', 'U', 'why', ARGV[2], 'lu', string.format('%.0f', now + ARGV[3]))
if redis.call('PTTL', KEYS[1]) < tonumber(ARGV[4]) then
  redis.call('PEXPIRE', KEYS[1], ARGV[4])
end
return 1
