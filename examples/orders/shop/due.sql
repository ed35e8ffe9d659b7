-- Claims the order that has been due longest. due_at acts as a lease: if the
-- worker crashes, another worker can claim the order after that time.
UPDATE orders
SET looks = looks + 1, due_at = now() + least($1 * 2 ^ least(looks, 20), 600) * interval '1 s'
WHERE order_id = (
	SELECT order_id FROM orders WHERE due_at <= now() ORDER BY due_at LIMIT 1 FOR UPDATE SKIP LOCKED
)
RETURNING order_id, status, amount_cents
