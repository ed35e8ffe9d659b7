-- Replaces the marker if it has an expected value. It is safe to run twice.
--
-- KEYS[1] is the marker. ARGV[1] is the expected value, which is empty for a
-- missing key. ARGV[2] is the new value, or empty to only read. ARGV[3] is the new
-- TTL in milliseconds, or 0 to keep the TTL.
--
-- Returns the marker's value and PTTL afterward. The value is empty if the key does
-- not exist, and "?" if it is an empty string or has another type.
local key = KEYS[1]
local value = redis.call('MGET', key)[1] -- GET fails on other types
if not value or value == '' then
  value = redis.call('PTTL', key) == -2 and '' or '?'
end
if ARGV[2] ~= '' and value == ARGV[1] then
  value = ARGV[2]
  if ARGV[3] == '0' then
    redis.call('SET', key, value, 'KEEPTTL')
  else
    redis.call('SET', key, value, 'PX', ARGV[3])
  end
end
return {value, redis.call('PTTL', key)}
