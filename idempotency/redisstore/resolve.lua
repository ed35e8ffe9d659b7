-- Resolves an UNKNOWN record by completing or deleting it.
-- KEYS[1] is the record. ARGV: attempt, '1' if the operation took effect,
-- response, retention in ms.
-- Returns 1 if the record was UNKNOWN with that attempt number, otherwise 0.
local st, att = unpack(redis.call('HMGET', KEYS[1], 'st', 'att'))
if st ~= 'U' or att ~= ARGV[1] then
  return 0
elseif ARGV[2] ~= '1' then
  redis.call('DEL', KEYS[1])
  return 1
end
redis.call('HSET', KEYS[1], 'st', 'S', 'res', ARGV[3])
redis.call('HDEL', KEYS[1], 'own', 'lu', 'tk', 'why')
if redis.call('PTTL', KEYS[1]) < tonumber(ARGV[4]) then
  redis.call('PEXPIRE', KEYS[1], ARGV[4])
end
return 1
