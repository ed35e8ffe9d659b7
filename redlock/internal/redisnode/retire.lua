-- Removes the marker's TTL, so that it no longer vouches for the server. Unlike a
-- deletion, that keeps the node count, and does not make the server look new to Init.
-- It is safe to run twice.
--
-- KEYS[1] is the marker. There is no ARGV, and nothing is returned.
local value = redis.call('MGET', KEYS[1])[1] -- GET fails on other types
if value then
  redis.call('SET', KEYS[1], value) -- PERSIST would need another permission
end
