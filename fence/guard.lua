-- Checks and records a fencing token, then runs the script appended to this one.
-- KEYS[1] stores the highest token seen. ARGV[1] is the caller's token, a
-- positive decimal integer below 2^53. The remaining KEYS and ARGV belong to the
-- appended script. All keys must be in the same hash slot.
-- Returns the error "STALEFENCE <highest>" if the stored token is higher, the
-- error "NOFENCE <reason>" if the stored token or ARGV[1] is invalid or if KEYS[1]
-- is missing on a server that reports that it can evict the key, and otherwise the
-- result of the appended script.
-- If ARGV[1] is valid, these errors end with "(quorumlock guard: token <ARGV[1]> is
-- stale)" or "... is unchecked)". Only that ending shows that the appended script
-- did not run, because its own errors may have any code.
-- An equal token belongs to the same lease, so the check is safe to run twice.
do
  -- Require digits: tonumber also accepts 'nan', which would never be stale.
  -- Lua numbers are doubles, which represent integers below 2^53 exactly.
  local function fence(text)
    return text and string.find(text, '^%d+$') and tonumber(text) < 9007199254740992 and tonumber(text)
  end
  -- Returns the policy by which the server may evict a key without a TTL, if INFO shows one.
  local function eviction()
    if redis.acl_check_cmd then -- from Redis 7; unlike a denied call, it is not logged
      local known, allowed = pcall(redis.acl_check_cmd, 'INFO', 'memory')
      if not (known and allowed) then
        return nil
      end
    else
      pcall(redis.replicate_commands) -- a script that is replicated as text may not write after INFO
    end
    local info = redis.pcall('INFO', 'memory')
    local policy = type(info) == 'string' and not string.find(info, '\nmaxmemory:0') and string.match(info, '\nmaxmemory_policy:(%S+)')
    -- Trust only known names: Dragonfly's cache mode evicts any key under the name 'eviction'.
    return policy and policy ~= 'noeviction' and not string.find(policy, '^volatile%-') and policy
  end
  local function refuse(text, verdict)
    return redis.error_reply(text .. ' (quorumlock guard: token ' .. ARGV[1] .. ' is ' .. verdict .. ')')
  end
  local comes = fence(ARGV[1])
  local stored = redis.call('GET', KEYS[1])
  local last = fence(stored or '0')
  local policy = not stored and eviction()
  if not comes or comes == 0 then
    return redis.error_reply('NOFENCE ARGV[1] is not a valid fencing token')
  elseif not last then
    return refuse('NOFENCE KEYS[1] does not contain a valid fencing token', 'unchecked')
  elseif policy then
    return refuse('NOFENCE KEYS[1] is missing, and may have been evicted (maxmemory-policy ' .. policy ..
      '): keep the resource on a separate small server that does not evict, or set maxmemory-policy to a volatile ' ..
      'policy or noeviction; a full server then rejects writes, unless it can evict keys that have a TTL', 'unchecked')
  elseif comes < last then
    return refuse('STALEFENCE ' .. string.format('%.0f', last), 'stale')
  end
  -- Store the original string: a number might be formatted as 1.8e+15.
  redis.call('SET', KEYS[1], ARGV[1])
end
