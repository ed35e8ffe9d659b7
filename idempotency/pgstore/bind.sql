-- Reports whether this statement is unnamed and was parsed in an earlier
-- transaction. The literal 'now' is evaluated when the statement is parsed.
-- The parameters are ignored. Without any, a driver might not prepare it.
SELECT 'now'::timestamptz <> now()
	AND NOT EXISTS (SELECT FROM pg_prepared_statements WHERE statement = current_query())
WHERE ARRAY[{params}] IS NOT NULL
