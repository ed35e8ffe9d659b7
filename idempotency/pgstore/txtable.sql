-- Describes a table: its OID, its qualified name, and whether it survives a crash.
-- $1 quoted name.
SELECT oid::bigint, relnamespace::regnamespace::text || '.' || quote_ident(relname), relpersistence = 'p'
FROM pg_class WHERE oid = $1::text::regclass
