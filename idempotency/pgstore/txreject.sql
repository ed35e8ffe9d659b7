-- Stores a rejection's response, in a transaction that admits no other write.
--
-- undoAndSeal has made the savepoint read-only, and releasing it allows writes again.
-- The statements are one message, so that a goroutine that outlives the operation
-- cannot write between them. Such a message has no parameters, so it reads the
-- settings of passRejection. As in txfinish.sql, the insert always conflicts.
{release};
INSERT INTO {table} AS r
	(key, fingerprint, state, owner, lease_until, attempt, started_at, holder, reason, expires_at)
VALUES (current_setting('quorumlock.key'), '', 'SUCCESS', '', now(), 1, now(), '', '', 'epoch')
ON CONFLICT (key) DO UPDATE SET
	response    = decode(current_setting('quorumlock.response'), 'hex'),
	lease_until = clock_timestamp(),
	expires_at  = greatest(r.expires_at,
		clock_timestamp() + current_setting('quorumlock.retention')::bigint * interval '1 microsecond');
SET TRANSACTION READ ONLY
