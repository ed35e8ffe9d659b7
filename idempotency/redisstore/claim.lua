-- Claims a record by creating it or taking it over.
-- KEYS[1] is the record, a hash with a TTL. Times are in ms on this server's
-- clock.
--   fp   fingerprint
--   st   state: P in progress, S success, U unknown
--   own  owner's token
--   lu   end of the lease or retry delay
--   att  attempt number
--   sa   time of the first claim
--   tk   state before the last takeover, if any
--   by   holder
--   why  reason for an unknown outcome
--   res  response
-- ARGV: owner, lease in ms, retention in ms, holder, '1' to check for eviction,
-- fingerprint, alternates...
-- Returns a code and its name, followed (except for code 3) by st, fp, att, by,
-- why, sa, lu, the current time, the TTL in ms, and res. The codes are:
--   0 CREATED    1 IN_PROGRESS    2 SUCCESS    3 FINGERPRINT_MISMATCH
--   4 TAKEOVER (st is the previous state)      5 UNKNOWN
-- Returns a NORECORD error if the hash is not a valid record.
-- If it checks for eviction and the record is missing, it returns an EVICTING
-- error if INFO shows that the server can evict keys, and a NOINFO error if an
-- ACL denies INFO. A server that has no INFO passes the check.
-- A repeated claim by the owner returns 0 or 4 again and restarts the lease. tk
-- indicates that earlier attempts need reconciling, and remains set until the
-- record is completed or deleted.
local owner, lease, retention = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local r = {}
local flat = redis.call('HGETALL', KEYS[1])
local life = redis.call('PTTL', KEYS[1])
for i = 1, #flat, 2 do
  r[flat[i]] = flat[i + 1]
end

local function reply(code, name, state)
  return {code, name, state, r.fp, tonumber(r.att), r.by or '', r.why or '', tonumber(r.sa), tonumber(r.lu or 0),
    now, life, r.res or ''}
end

local function own(...)
  r.lu = string.format('%.0f', now + lease)
  redis.call('HSET', KEYS[1], 'own', owner, 'lu', r.lu, ...)
  if life < retention then
    life = retention
    redis.call('PEXPIRE', KEYS[1], life)
  end
end

-- Returns the text of an error if the server can evict records, or if the user
-- may not find out. Records have a TTL, so the volatile policies count too.
local function eviction()
  local denied = "NOINFO cannot tell whether the server evicts records: add +info to the user's ACL"
  if redis.acl_check_cmd then -- from Redis 7; unlike a denied call, it is not logged
    local known, allowed = pcall(redis.acl_check_cmd, 'INFO', 'memory')
    if not (known and allowed) then
      return known and denied
    end
  end
  local info = redis.pcall('INFO', 'memory')
  if type(info) == 'table' and info.err then -- Redis 6 has no error code for a denial in a script
    return (string.find(info.err, 'The user executing the script') or string.find(info.err, 'NOPERM')) and denied
  end
  if type(info) ~= 'string' or string.find(info, '\nmaxmemory:0') then
    return nil
  end
  local policy = string.match(info, '\nmaxmemory_policy:(%S+)')
  if policy and policy ~= 'noeviction' then
    return 'EVICTING the server can evict records (maxmemory-policy ' .. policy .. '): use a separate server, or set ' ..
      'maxmemory-policy to noeviction, after which a full server rejects all writes'
  end
end

if #flat == 0 then
  local refusal = ARGV[5] == '1' and eviction()
  if refusal then
    return redis.error_reply(refusal)
  end
  r.fp, r.att, r.by, r.sa = ARGV[6], '1', ARGV[4], string.format('%.0f', now)
  own('fp', r.fp, 'st', 'P', 'att', r.att, 'sa', r.sa, 'by', r.by)
  return reply(0, 'CREATED', 'P')
end

local known = r.st == 'P' or r.st == 'S' or r.st == 'U'
if not (known and r.fp and tonumber(r.att) and tonumber(r.sa) and tonumber(r.lu or r.st == 'S' and 0)) then
  return redis.error_reply('NORECORD key does not hold a valid idempotency record')
end
local same = false
for i = 6, #ARGV do
  same = same or ARGV[i] == r.fp
end
if not same then
  return {3, 'FINGERPRINT_MISMATCH'}
elseif r.st == 'S' then
  return reply(2, 'SUCCESS', 'S')
elseif r.st == 'P' and r.own == owner then
  own()
elseif tonumber(r.lu) > now then
  if r.st == 'P' then
    return reply(1, 'IN_PROGRESS', 'P')
  end
  return reply(5, 'UNKNOWN', 'U')
else
  r.tk, r.att, r.by = r.st, string.format('%.0f', r.att + 1), ARGV[4]
  own('st', 'P', 'tk', r.tk, 'att', r.att, 'by', r.by)
end
if r.tk then
  return reply(4, 'TAKEOVER', r.tk)
end
return reply(0, 'CREATED', 'P')
