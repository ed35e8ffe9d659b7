-- Shortens the timeouts of the current transaction. A setting of 0 means none.
SELECT
	CASE WHEN current_setting('statement_timeout')::interval NOT BETWEEN '1ms' AND '{timeout}'
		THEN set_config('statement_timeout', '{timeout}', true) END,
	CASE WHEN current_setting('idle_in_transaction_session_timeout')::interval NOT BETWEEN '1ms' AND '{timeout}'
		THEN set_config('idle_in_transaction_session_timeout', '{timeout}', true) END
