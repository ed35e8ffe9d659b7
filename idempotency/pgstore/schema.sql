-- Creates the table of idempotency records unless it exists.
--
-- IF NOT EXISTS is not enough: it fails in concurrent sessions, and needs
-- privileges and a table lock even if there is nothing to create.
--
-- This is one statement. Semicolons start lines because some migration tools
-- split a script wherever a line ends with one.
DO $pgstore$
DECLARE
	missing record
; BEGIN
	-- Like CREATE TABLE, ignore a table later in search_path, unless this role
	-- cannot create its own.
	IF to_regclass('{table}') IS NULL
		OR to_regclass(quote_ident({schema}) || '.{name}') IS NULL AND has_schema_privilege({schema}, 'CREATE')
	THEN
		BEGIN
			PERFORM pg_advisory_xact_lock(31638942963954277) -- "pgstore" in ASCII
			; CREATE TABLE {table} ( -- all times come from the clock of this server
				key         text COLLATE "C" PRIMARY KEY,
				fingerprint text        NOT NULL,
				state       text        NOT NULL CHECK (state IN ('IN_PROGRESS', 'SUCCESS', 'UNKNOWN')),
				owner       text        NOT NULL, -- token of the last owner
				lease_until timestamptz NOT NULL, -- lease expiry, end of the retry delay if UNKNOWN, or completion time if SUCCESS
				attempt     bigint      NOT NULL,
				started_at  timestamptz NOT NULL,
				taken_over  text,                 -- state before the last takeover, or if SUCCESS, a mark that replays wait for a standby
				holder      text        NOT NULL,
				reason      text        NOT NULL,
				response    bytea,
				expires_at  timestamptz NOT NULL
			)
			; CREATE INDEX IF NOT EXISTS {expiry} ON {table} (expires_at)
			; CREATE INDEX IF NOT EXISTS {open} ON {table} (key) WHERE state <> 'SUCCESS'
		; EXCEPTION WHEN duplicate_table OR unique_violation THEN
			RETURN -- another session created the table first
		; END
	; END IF

	-- Building an index on an existing table would block writers, so only warn.
	; FOR missing IN
		SELECT name, definition FROM (VALUES
			('{expiry}', 'expires_at', false, '(expires_at)'),
			('{open}', 'key', true, '(key) WHERE state <> ''SUCCESS''')
		) AS wanted (name, first_column, is_partial, definition)
		JOIN pg_attribute ON attrelid = to_regclass('{table}') AND attname = first_column
		WHERE NOT EXISTS (SELECT FROM pg_index
			WHERE indrelid = attrelid AND indkey[0] = attnum AND (indpred IS NOT NULL) = is_partial AND indisvalid)
	LOOP
		RAISE WARNING USING MESSAGE = 'pgstore: table {table} has no valid index on ' || missing.definition,
			HINT = 'CREATE INDEX CONCURRENTLY ' || missing.name || ' ON {table} ' || missing.definition
	; END LOOP
; END $pgstore$;
