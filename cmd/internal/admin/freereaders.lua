-- Removes shared leases from the roster of a lock, and keeps all other readers.
-- internal/stored/roster.go documents the format. It is safe to run twice.
--
-- KEYS[1] is the lock, ARGV[1] the header of a roster of readers, and the other ARGV
-- are the tokens to remove. It returns 1 if it removed any, and 0 if the key has none
-- of them, is not such a roster, or has no TTL.
local key, header = KEYS[1], ARGV[1]
local value, pttl = redis.call('GET', key) or '', redis.call('PTTL', key)
local expiry, first = string.match(value, '^(%-?%d+)\n()', #header + 1)
if not expiry or string.sub(value, 1, #header) ~= header or pttl < 0 then
  return 0
end
local remove = {}
for i = 2, #ARGV do
  remove[ARGV[i]] = true
end
local now = expiry - pttl
local kept, last, removed = {}, now + 1, 0
for line, deadline, token in string.gmatch(string.sub(value, first), '((%-?%d+) ([^\n]*)\n)') do
  if remove[token] then
    removed = 1
  elseif deadline + 0 >= now then
    kept[#kept + 1], last = line, math.max(last, deadline + 0)
  end
end
if removed == 1 and #kept == 0 then
  redis.call('DEL', key)
elseif removed == 1 then
  redis.call('SET', key, header .. last .. '\n' .. table.concat(kept), 'PX', last - now)
end
return removed
