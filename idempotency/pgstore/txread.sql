-- Reads a record, even if it has expired, and the time on the server.
-- $1 key.
SELECT {columns}, clock_timestamp() FROM {table} WHERE key = $1
