-- Implements shared leases. The lock key holds a roster of their tokens, so a
-- writer's SET NX fails until the last one is gone.
local reserved = '00000000-0000-0000-0000-000000000000 reserved'
local readersHeader = '00000000-0000-0000-0000-000000000000 readers\nv1 '
local maxReaders = 256

-- updateReader acquires, extends or releases the shared lease with the given token.
-- blocked means that a writer is ahead in the queue. It returns
--   - 1 on success
--   - 0 if the key is not a string, or has no entry to extend or release
--   - -2 if the key has maxReaders readers
--   - the key's value if it holds something else, or the reservation if blocked
local function updateReader(action, lock, token, ttl, blocked)
  local value = call('MGET', lock)[1] -- GET fails on other types
  local readers = loadRoster(lock, value, readersHeader)
  if not readers then
    return value
  end
  local own
  for i, entry in ipairs(readers) do
    if entry.text == token then
      own = i
    end
  end
  if action == 'acquire' then
    if own then
      return 1
    elseif blocked then
      return reserved
    elseif #readers >= maxReaders then
      return -2
    end
    table.insert(readers, newEntry(readers.now + ttl, token))
  elseif not own then
    return 0
  elseif action == 'extend' then
    readers[own] = newEntry(math.max(readers[own].deadline, readers.now + ttl), token)
  else
    table.remove(readers, own)
  end
  if own then
    -- A node that is out of memory allows SET only after another write. Like a writer,
    -- a reader must still be able to extend and release.
    call('PEXPIRE', lock, readers.pttl + 1)
  end
  return storeRoster(readers) and 1 or 0
end
