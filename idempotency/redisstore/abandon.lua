-- Releases a record whose current attempt had no effect.
-- KEYS[1] is the record. ARGV: owner, and '1' if earlier attempts are also
-- known to have had no effect.
-- A record that was taken over but not reconciled becomes UNKNOWN with no retry
-- delay. Otherwise the record is deleted.
-- Returns 0 if the record is SUCCESS or has a different owner. Otherwise
-- returns 1, even if the record is missing or already UNKNOWN.
local st, own, tk = unpack(redis.call('HMGET', KEYS[1], 'st', 'own', 'tk'))
if not st then
  return 1
elseif st == 'S' or own ~= ARGV[1] then
  return 0
elseif st == 'U' then
  return 1
elseif not tk or ARGV[2] == '1' then
  redis.call('DEL', KEYS[1])
else
  redis.call('HSET', KEYS[1], 'st', 'U', 'lu', '0')
end
return 1
