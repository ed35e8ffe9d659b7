-- Moves an order from CREATED to PAYING. From then on, it may have been
-- charged.
WITH moved AS (
	UPDATE orders SET status = 'PAYING' WHERE order_id = $1 AND status = 'CREATED'
	RETURNING order_id, amount_cents
)
INSERT INTO payments (payment_request_id, order_id, amount_cents)
SELECT order_id || ':pay', order_id, amount_cents FROM moved
