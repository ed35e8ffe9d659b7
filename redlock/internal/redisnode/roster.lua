-- Reads and writes rosters: lists whose entries expire separately.
-- internal/stored/roster.go documents the format. Exclusion depends on this code,
-- because a lock's readers are a roster.
local call, match = redis.call, string.match

-- loadRoster returns the unexpired entries of key, whose value is given as MGET
-- returned it. It returns nil if the value is not a roster with that header, or has
-- no TTL.
local function loadRoster(key, value, header)
  local roster = {key = key, header = header, now = 0, exists = value}
  if not value then
    return roster
  end
  local expiry, first = match(value, '^(%-?%d+)\n()', #header + 1)
  local pttl = expiry and string.sub(value, 1, #header) == header and call('PTTL', key)
  if not pttl or pttl < 0 then
    return nil
  end
  roster.now, roster.pttl = expiry - pttl, pttl
  for line, deadline, text in string.gmatch(string.sub(value, first), '((%-?%d+) ([^\n]*)\n)') do
    deadline = deadline + 0
    if deadline >= roster.now then
      roster[#roster + 1] = {line = line, deadline = deadline, text = text}
    end
  end
  return roster
end

local function newEntry(deadline, text)
  return {line = deadline .. ' ' .. text .. '\n', deadline = deadline, text = text}
end

-- storeRoster writes a roster, or deletes it if it is empty. It reports false if the
-- key is not a string. The time since loadRoster can only lengthen the entries.
local function storeRoster(roster)
  if #roster == 0 then
    return not roster.exists or call('DEL', roster.key)
  end
  local lines, expiry = {}, roster.now + 1
  for i, entry in ipairs(roster) do
    lines[i] = entry.line
    if entry.deadline > expiry then
      expiry = entry.deadline
    end
  end
  local value = roster.header .. expiry .. '\n' .. table.concat(lines)
  return call('SET', roster.key, value, roster.exists and 'XX' or 'NX', 'PX', expiry - roster.now)
end
