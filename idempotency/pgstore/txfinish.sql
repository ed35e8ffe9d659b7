-- Replaces the tombstone of txclaim.sql with the response.
-- $1 key, $2 owner, $3 response, $4 retention in microseconds, $5 whether to
-- mark the record if the commit will wait for a standby.
-- Returns whether it marked the record. It affects and returns no row unless
-- this is still the transaction of the claim.
--
-- The insert always conflicts. An UPDATE would read the index, which aborts
-- other keys under SERIALIZABLE.
INSERT INTO {table} AS r
	(key, fingerprint, state, owner, lease_until, attempt, started_at, holder, reason, expires_at)
SELECT $1, '', 'SUCCESS', '', now(), 1, now(), '', '', 'epoch'
WHERE current_setting('quorumlock.owner', true) = $2
ON CONFLICT (key) DO UPDATE SET
	response    = $3::bytea,
	{setmark}
	lease_until = clock_timestamp(),
	expires_at  = greatest(r.expires_at, clock_timestamp() + $4::bigint * interval '1 microsecond')
RETURNING $5::boolean AND taken_over IS NOT NULL
