-- Extends each of n locks that still holds its token to at least a given TTL.
--
-- KEYS[i] is a lock, ARGV[i] its token, and ARGV[n+i] the TTL in milliseconds.
-- For fenced locks, KEYS[n+i] is the fence counter and ARGV[2n+1] the counters'
-- TTL. A value that is not a valid counter is left alone.
--
-- Returns n if all locks hold their tokens. Otherwise returns, for each lock, 1
-- if it holds its token, 0 if it does not exist or is not a string, or else its
-- value.
--
-- It never creates a key or shortens a lock's TTL, but does set a TTL on a lock
-- whose TTL was removed. It is safe to run twice.
local largest = 9007199254740991 -- 2^53-1, the largest safe integer in a double
local n = math.floor(#ARGV / 2)
local held = redis.call('MGET', unpack(KEYS))
local ours = 0
local replies = {}
for i = 1, n do
  local key = KEYS[i]
  if held[i] == ARGV[i] then
    ours = ours + 1
    replies[i] = 1
    if redis.call('PTTL', key) < tonumber(ARGV[n + i]) then
      redis.call('PEXPIRE', key, ARGV[n + i])
    end
    local count = held[n + i]
    if count and string.find(count, '^%d+$') and tonumber(count) <= largest then
      redis.call('PEXPIRE', KEYS[n + i], ARGV[2 * n + 1])
    end
  else
    replies[i] = held[i] or 0
  end
end
if ours == n then
  return n
end
return replies
