-- Deletes expired records, oldest first, skipping locked rows.
-- $1 maximum number of records. A windowed record, whose key contains $2, is kept
-- until $3 microseconds after it expires: a delayed duplicate may still need it.
--
-- clock_timestamp() is volatile, so it must be in a subquery to be used as an
-- index condition. ARRAY forces primary key lookups; without it, a generic plan
-- would join against the whole table.
DELETE FROM {table} WHERE key = ANY (ARRAY(
	SELECT key FROM {table} WHERE expires_at <= (SELECT clock_timestamp())
		AND (strpos(key, $2) = 0 OR expires_at <= now() - $3::bigint * interval '1 microsecond')
	ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED
))
