-- Runs an operation that involves a queue or readers. Every action is safe to run twice.
-- A failure of the queue does not fail the operation. The client replaces each
-- "#include" comment with that file.
--
-- The last ARGV is the action. The one before it names the flag, a key that exists
-- while any lock of the Locker's prefix has waiters, or is empty. Queues and the flag
-- are not in KEYS, so that locking works for a user who may not access them.
--
-- "release" has the KEYS, ARGV and result of release.lua. For the other actions,
-- KEYS[1] is the lock, ARGV[1] the token, and ARGV[2] the TTL in milliseconds. ARGV[3]
-- to ARGV[7] are a waiter's ID (empty if there is none), name, flags and ticket, and
-- "true" if the ticket is fixed.
--   - "acquire" and "restore" prepare the lock for the SET that follows the script.
--     They return {ticket, waiters ahead}, which are 0 if the queue failed.
--   - "acquire shared" and "restore shared" append the result of updateReader.
--   - "extend shared" and "release shared" return {result of updateReader}.
--   - "leave" returns {1}.
local action = table.remove(ARGV)
local flag = table.remove(ARGV)

local function mayHaveWaiters()
  return flag == '' or redis.pcall('GET', flag) -- an error counts as set
end

-- Most calls are uncontended releases, which end before the functions below are created.
local released
if action == 'release' then
  local function releaseLocks()
--#include release.lua
  end
  released = releaseLocks()
  if not mayHaveWaiters() then
    return released
  end
end

--#include roster.lua
--#include readers.lua

local verb, shared = match(action, '^%a+'), string.find(action, 'shared')
local lock, token, ttl = KEYS[1], ARGV[1], ARGV[2]
if action == 'extend shared' or action == 'release shared' then
  released = {updateReader(verb, lock, token, ttl)}
  if verb == 'extend' or not mayHaveWaiters() then
    return released
  end
end

--#include queue.lua

if released then
  for _, lock in ipairs(KEYS) do
    pcall(leave, lock, '')
  end
  return released
end
if verb == 'leave' then
  pcall(leave, lock, ARGV[3])
  return {1}
end

local reply = {0, 0}
if verb == 'restore' then
  cancelReservation({lock = lock, held = call('MGET', lock)[1]})
else
  local w = {id = ARGV[3], name = ARGV[4], flags = ARGV[5], ticket = ARGV[6], fixed = ARGV[7] == 'true'}
  local ok, ticket, ahead, ownTurn = pcall(enter, lock, w, shared)
  reply = ok and {ticket, ahead} or reply
  if w.id ~= '' and flag ~= '' and not ownTurn then -- a waiter whose turn it is will leave soon
    local value = redis.pcall('GET', flag)
    if not value or value == '1' then -- a client without Fair may lock this name
      redis.pcall('SET', flag, '1', 'PX', waitTime)
    end
  end
end
if shared then
  reply[3] = updateReader('acquire', lock, token, ttl, reply[2] > 0)
end
return reply
