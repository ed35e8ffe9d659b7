-- Reads a page of records.
-- $1 last key of the previous page, $2 state ('' matches any), $3 whether to
-- return only records eligible for takeover, $4 page size.
SELECT key, {columns} FROM {table}
WHERE key > $1 AND expires_at > clock_timestamp() AND ($2 = '' OR state = $2)
	AND (NOT $3::boolean OR lease_until <= clock_timestamp())
	AND {only}
ORDER BY key LIMIT $4
