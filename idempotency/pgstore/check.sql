-- Reads the settings that determine whether the server is writable and durable.
SELECT current_setting('server_version_num')::int, pg_is_in_recovery(), current_setting('transaction_read_only'),
	current_setting('default_transaction_isolation'), current_setting('synchronous_commit'),
	current_setting('fsync'), current_setting('full_page_writes'), current_setting('search_path'),
	(SELECT count(*) FROM pg_stat_replication r WHERE state IS DISTINCT FROM 'backup' AND NOT EXISTS
		(SELECT FROM pg_replication_slots WHERE active_pid = r.pid AND slot_type = 'logical')), -- logical subscribers are not failover targets
	current_setting('synchronous_standby_names'),
	coalesce((SELECT relpersistence::text FROM pg_class WHERE oid = to_regclass('{table}')), '')
