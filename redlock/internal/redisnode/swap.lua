-- Replaces the token of each lock, and gives the lock at least a new time to live.
-- n is the number of locks, and times are in milliseconds.
-- KEYS[i] is a lock. ARGV[3i-2] is its new token, ARGV[3i-1] the time to live, and
-- ARGV[3i] the token to replace.
-- For fenced locks, KEYS[n+i] is the counter and ARGV[3n+1] its time to live. A value
-- that is not a counter is left alone.
-- Returns, for each lock, 1 if it now holds the new token, 0 if it does not exist or
-- is not a string, and otherwise its value.
-- It never creates a key or shortens a time to live, and is safe to run twice.
local largest = 9007199254740991 -- 2^53-1, the largest counter
local n = math.floor(#ARGV / 3)
local replies = {}
for i = 1, n do
  local key, token, ttl, previous = KEYS[i], ARGV[3 * i - 2], ARGV[3 * i - 1], ARGV[3 * i]
  local holder = redis.call('MGET', key)[1] -- GET fails on other types
  if holder == previous or holder == token then
    redis.call('SET', key, token, 'KEEPTTL')
    if redis.call('PTTL', key) < tonumber(ttl) then
      redis.call('PEXPIRE', key, ttl)
    end
    local count = KEYS[n + i] and redis.call('MGET', KEYS[n + i])[1]
    if count and string.find(count, '^%d+$') and tonumber(count) <= largest then
      redis.call('PEXPIRE', KEYS[n + i], ARGV[3 * n + 1])
    end
    replies[i] = 1
  else
    replies[i] = holder or 0
  end
end
return replies
