-- Describes a table: its OID, its qualified name, whether it survives a crash,
-- and whether this role may mark its records.
-- $1 quoted name.
SELECT oid::bigint, relnamespace::regnamespace::text || '.' || quote_ident(relname), relpersistence = 'p',
	has_column_privilege(oid, 'taken_over', 'UPDATE')
FROM pg_class WHERE oid = $1::text::regclass
