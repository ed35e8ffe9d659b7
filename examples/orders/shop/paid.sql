-- Records a successful payment. The transaction ID $3 is stored even if the
-- order's status is no longer $2, and is never overwritten.
WITH answered AS (
	UPDATE payments SET transaction = $3 WHERE order_id = $1 AND transaction IS NULL
), moved AS (
	UPDATE orders SET status = 'PAID', paid_at = now(), due_at = NULL
	WHERE order_id = $1 AND status = $2
	RETURNING order_id, amount_cents
)
INSERT INTO outbox (event_id, kind, order_id, body)
SELECT order_id || ':paid', 'order.paid', order_id, jsonb_build_object('orderId', order_id, 'amountCents', amount_cents)
FROM moved
