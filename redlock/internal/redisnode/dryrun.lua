-- Runs another script without changing a key, to find out whether the server can run
-- it. The client replaces the "#include" comment with that script.
--
-- Every command that the script sends reaches the server, except that SET gets the
-- option XX. The keys must not exist, so nothing is written. The script sees the
-- values that it would have stored, and any error ends it, even inside pcall.
--
-- KEYS are the script's keys, and ARGV[i] is the value that KEYS[i] seems to hold at
-- first, or empty. The remaining ARGV describe one or more calls of the script, each
-- as the number of its arguments followed by the arguments.
--
-- Returns 0.
local server, values = redis, {}
for i, key in ipairs(KEYS) do
  values[key] = ARGV[i] ~= '' and ARGV[i] or nil
end

local function call(command, ...)
  local args = {...}
  local key = args[1]
  if command == 'SET' then
    local condition = (args[3] == 'NX' or args[3] == 'XX') and table.remove(args, 3)
    table.insert(args, 3, 'XX')
    server.call(command, unpack(args))
    if condition == (values[key] and 'NX' or 'XX') then
      return false
    end
    values[key] = tostring(args[2])
    return true
  end
  local reply = server.call(command, ...)
  if command == 'DEL' then
    values[key] = nil
  elseif command == 'EXISTS' then
    reply = values[key] and 1 or 0
  elseif command == 'PTTL' and values[key] then
    reply = 1
  elseif command == 'MGET' then
    for i, name in ipairs(args) do
      reply[i] = values[name] or false
    end
  end
  return reply
end

local redis = {call = call, pcall = call}
local function pcall(f, ...)
  return true, f(...)
end
local function script(ARGV)
--#include script
end

local at = #KEYS + 1
while ARGV[at] do
  local last = at + tonumber(ARGV[at])
  script({unpack(ARGV, at + 1, last)})
  at = last + 1
end
return 0
