-- Resolves an UNKNOWN record by completing or deleting it.
-- $1 key, $2 attempt, $3 whether the operation took effect, $4 response, $5
-- retention in microseconds.
-- Returns the number of records changed.
WITH removed AS (
	DELETE FROM {table}
	WHERE key = $1 AND attempt = $2 AND {unknown} AND expires_at > clock_timestamp() AND NOT $3::boolean
	RETURNING 1
), repaired AS (
	UPDATE {table} SET
		state       = 'SUCCESS',
		owner       = '',
		lease_until = clock_timestamp(),
		taken_over  = NULL,
		reason      = '',
		response    = $4::bytea,
		expires_at  = greatest(expires_at, clock_timestamp() + $5::bigint * interval '1 microsecond')
	WHERE key = $1 AND attempt = $2 AND {unknown} AND expires_at > clock_timestamp() AND $3::boolean
	RETURNING 1
)
SELECT (SELECT count(*) FROM removed) + (SELECT count(*) FROM repaired)
