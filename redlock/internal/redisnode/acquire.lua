-- Sets each lock that nobody holds, and raises its counter with it.
-- KEYS[i]  a lock key, KEYS[n+i] its counter, where n is how many locks there are.
-- ARGV[3i-2]  the token, ARGV[3i-1] the lock's time to live, ARGV[3i] the fence
-- proposed, and the last ARGV the counters' time to live; times are in
-- milliseconds, fences in microseconds since 1970.
-- Returns n if all are set and each counter is what was proposed, else for each lock
-- its counter if it is the token's (again: then nothing is changed), what it holds
-- instead, 0 if that is no string, or -1 if the counter is invalid (or missing for a held lock); the lock is not
-- set then.
-- A counter rises by one at least, to what was proposed if that is more, but not
-- by proposal to more than a second ahead of this node's clock.
local ahead = 1000000
local largest = 9007199254740991 -- the last integer that a double tells from the next
local call, find = redis.call, string.find
local time = call('TIME')
local limit = time[1] * 1000000 + time[2] + ahead
local n = #KEYS / 2
local counts = call('MGET', unpack(KEYS, n + 1))
local outlives = ARGV[#ARGV]
local proposed = 0 -- how many counters are what was proposed
local answer = {}
for i = 1, n do
  local lock, token, digits = KEYS[i], ARGV[3 * i - 2], ARGV[3 * i]
  local text, count = counts[i], false
  if not text then
    count = call('EXISTS', KEYS[n + i]) == 0 and 0
  elseif find(text, '^%d+$') then
    count = text + 0
    count = count < largest and count
  end
  if count and call('SET', lock, token, 'NX', 'PX', ARGV[3 * i - 1]) then
    local fence = digits + 0
    if fence > count and fence <= limit then
      proposed = proposed + 1
    else
      fence = math.max(count + 1, math.min(fence, limit))
      digits = string.format('%.0f', fence)
    end
    call('SET', KEYS[n + i], digits, 'PX', outlives)
    answer[i] = fence
  else
    local holder = call('MGET', lock)[1] -- GET would end the script for a key of another type
    if holder and holder ~= token then
      answer[i] = holder
    elseif not count or holder and count == 0 then
      answer[i] = -1
    else
      answer[i] = holder and count or 0
    end
  end
end
return proposed == n and n or answer
