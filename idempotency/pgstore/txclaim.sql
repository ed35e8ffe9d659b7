-- Claims a key for the current transaction, and affects one row if it succeeds.
-- $1 key, $2 fingerprint, $3 owner, $4 holder, $5 tombstone, $6 retention in
-- microseconds.
--
-- The record is SUCCESS from the start, in case the operation commits it.
-- The primary key excludes duplicates; the advisory lock keeps them from waiting.
-- Reading the table would abort other keys under SERIALIZABLE.
INSERT INTO {table} AS r
	(key, fingerprint, state, owner, lease_until, attempt, started_at, holder, reason, response, expires_at)
SELECT $1::text, $2, 'SUCCESS', set_config('quorumlock.owner', $3, true), now(), 1, now(), $4, '', $5::bytea,
	now() + $6::bigint * interval '1 microsecond'
FROM ({timeouts}) AS timeouts
WHERE {trylock}
ON CONFLICT (key) DO {action}
