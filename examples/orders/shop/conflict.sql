-- Finds the existing order that conflicts with a new one. A match on the
-- idempotency key takes precedence.
SELECT reason, order_id, request_fingerprint
FROM (
	SELECT 1 AS rank, 'key' AS reason, order_id, request_fingerprint FROM orders
	WHERE user_id = $1 AND idempotency_key = $3
	UNION ALL
	SELECT 2, 'open', order_id, request_fingerprint FROM orders
	WHERE user_id = $1 AND product_id = $2 AND $3::text IS NULL AND idempotency_key IS NULL
		AND status IN ('CREATED', 'PAYING', 'UNCLEAR')
	UNION ALL
	SELECT 3, 'coupon', order_id, request_fingerprint FROM orders
	WHERE coupon_id = $4 AND status <> 'CANCELLED'
) AS met
ORDER BY rank LIMIT 1
