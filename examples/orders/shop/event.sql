-- Claims the oldest due, unsent event for $1 seconds.
UPDATE outbox SET due_at = now() + $1 * interval '1 s'
WHERE event_id = (
	SELECT event_id FROM outbox WHERE sent_at IS NULL AND due_at <= now()
	ORDER BY due_at LIMIT 1 FOR UPDATE SKIP LOCKED
)
RETURNING event_id, order_id
