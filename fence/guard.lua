-- Checks and records a fencing token, then runs the script appended to this one.
-- KEYS[1] stores the highest token seen. ARGV[1] is the caller's token, a
-- positive decimal integer below 2^53. The remaining KEYS and ARGV belong to the
-- appended script. All keys must be in the same hash slot.
-- Returns the error "STALEFENCE <highest>" if the stored token is higher, the
-- error "NOFENCE <reason>" if the stored token or ARGV[1] is invalid, and
-- otherwise the result of the appended script.
-- An equal token belongs to the same lease, so the check is safe to run twice.
do
  -- Require digits: tonumber also accepts 'nan', which would never be stale.
  -- Lua numbers are doubles, which represent integers below 2^53 exactly.
  local function fence(text)
    return text and string.find(text, '^%d+$') and tonumber(text) < 9007199254740992 and tonumber(text)
  end
  local comes = fence(ARGV[1])
  local last = fence(redis.call('GET', KEYS[1]) or '0')
  if not comes or comes == 0 then
    return redis.error_reply('NOFENCE ARGV[1] is not a valid fencing token')
  elseif not last then
    return redis.error_reply('NOFENCE KEYS[1] does not contain a valid fencing token')
  elseif comes < last then
    return redis.error_reply('STALEFENCE ' .. string.format('%.0f', last))
  end
  -- Store the original string: a number might be formatted as 1.8e+15.
  redis.call('SET', KEYS[1], ARGV[1])
end
