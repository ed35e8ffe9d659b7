-- Deletes expired records, oldest first, skipping locked rows.
-- $1 maximum number of records.
--
-- clock_timestamp() is volatile, so it must be in a subquery to be used as an
-- index condition. ARRAY forces primary key lookups; without it, a generic plan
-- would join against the whole table.
DELETE FROM {table} WHERE key = ANY (ARRAY(
	SELECT key FROM {table} WHERE expires_at <= (SELECT clock_timestamp()) AND {unneeded}
	ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED
))
