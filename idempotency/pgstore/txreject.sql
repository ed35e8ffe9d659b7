-- Undoes the operation's writes, stores its response, and forbids further writes.
--
-- The statements are one message, so that a goroutine that outlives the operation
-- cannot write between them. Such a message has no parameters, so the key and the
-- response are filled in as hexadecimal digits, and the retention in microseconds.
--
-- The first statement fails unless this is still the transaction of the claim. As in
-- txfinish.sql, the insert always conflicts.
{undo};
INSERT INTO {table} AS r
	(key, fingerprint, state, owner, lease_until, attempt, started_at, holder, reason, expires_at)
VALUES (convert_from(decode('{key}', 'hex'), 'UTF8'), '', 'SUCCESS', '', now(), 1, now(), '', '', 'epoch')
ON CONFLICT (key) DO UPDATE SET
	response    = decode('{response}', 'hex'),
	lease_until = clock_timestamp(),
	expires_at  = greatest(r.expires_at, clock_timestamp() + {retention} * interval '1 microsecond');
SET TRANSACTION READ ONLY
