-- Deletes each lock that still holds its token. It is safe to run twice.
--
-- KEYS[i] is a lock and ARGV[i] its token.
--
-- Returns #KEYS if all locks were deleted. Otherwise returns, for each lock, 1
-- if it was deleted, 0 if it does not exist or is not a string, or else its
-- value.
local held = redis.call('MGET', unpack(KEYS))
local n = 0
for i, token in ipairs(ARGV) do
  if held[i] == token then
    n = n + 1
  end
end
if n == #KEYS then -- the common case
  redis.call('DEL', unpack(KEYS))
  return n
end
local ours = {}
local replies = {}
for i, token in ipairs(ARGV) do
  if held[i] == token then
    ours[#ours + 1] = KEYS[i]
    replies[i] = 1
  else
    replies[i] = held[i] or 0
  end
end
if n > 0 then
  redis.call('DEL', unpack(ours))
end
return replies
