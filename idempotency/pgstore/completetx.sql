-- Marks a record SUCCESS within the caller's transaction.
-- $1 key, $2 retention in microseconds, $3 response, $4 owner.
UPDATE {table} SET
	state       = 'SUCCESS',
	lease_until = clock_timestamp(),
	taken_over  = NULL,
	reason      = '',
	response    = $3::bytea,
	expires_at  = greatest(expires_at, clock_timestamp() + $2::bigint * interval '1 microsecond')
WHERE key = $1 AND owner = $4 AND state = 'IN_PROGRESS' AND expires_at > clock_timestamp()
