-- Claims a record by creating it or taking it over.
-- $1 key, $2 fingerprint, $3 owner, $4 holder, $5 lease in microseconds, $6
-- retention in microseconds, $7 array of all accepted fingerprints.
-- Returns true and the updated record if the claim succeeded. Otherwise returns
-- false and the record as of the start of the statement, or no row if the
-- record was created concurrently. The last column is the server's time.
--
-- The clock is read once, before waiting for the row lock, so an existing lease
-- is never considered expired too early. excluded.started_at holds that time.
--
-- ON CONFLICT locks the row even if it updates nothing, so the insert is skipped
-- for a completed record, which cannot change until it expires.
WITH clock AS MATERIALIZED (
	SELECT clock_timestamp() AS now
), before AS MATERIALIZED (
	SELECT {columns} FROM {table}, clock WHERE key = $1 AND expires_at > now
), claimed AS (
	INSERT INTO {table} AS r
		(key, fingerprint, state, owner, lease_until, attempt, started_at, holder, reason, expires_at)
	SELECT $1, $2, 'IN_PROGRESS', $3, now + $5::bigint * interval '1 microsecond', 1, now, $4, '',
		now + $6::bigint * interval '1 microsecond'
	FROM clock WHERE NOT EXISTS (SELECT FROM before WHERE state = 'SUCCESS')
	ON CONFLICT (key) DO UPDATE SET
		fingerprint = CASE WHEN r.expires_at <= excluded.started_at THEN excluded.fingerprint ELSE r.fingerprint END,
		state       = 'IN_PROGRESS',
		owner       = excluded.owner,
		lease_until = excluded.lease_until,
		attempt     = CASE
			WHEN r.expires_at <= excluded.started_at THEN 1
			WHEN r.state = 'IN_PROGRESS' AND r.owner = excluded.owner THEN r.attempt
			ELSE r.attempt + 1 END,
		started_at  = CASE WHEN r.expires_at <= excluded.started_at THEN excluded.started_at ELSE r.started_at END,
		taken_over  = CASE
			WHEN r.expires_at <= excluded.started_at THEN NULL
			WHEN r.state = 'IN_PROGRESS' AND r.owner = excluded.owner THEN r.taken_over
			ELSE r.state END,
		holder      = excluded.holder,
		reason      = CASE WHEN r.expires_at <= excluded.started_at THEN '' ELSE r.reason END,
		response    = NULL,
		expires_at  = greatest(r.expires_at, excluded.expires_at)
	WHERE r.expires_at <= excluded.started_at
		OR r.fingerprint = ANY ($7::text[]) AND r.state <> 'SUCCESS'
			AND (r.lease_until <= excluded.started_at OR r.state = 'IN_PROGRESS' AND r.owner = excluded.owner)
	RETURNING {columns}
)
SELECT true, {columns}, now FROM claimed, clock
UNION ALL
SELECT false, {columns}, now FROM before, clock WHERE NOT EXISTS (SELECT FROM claimed)
