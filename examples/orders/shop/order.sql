INSERT INTO orders (user_id, product_id, quantity, address_version, coupon_id, idempotency_key, request_fingerprint, amount_cents)
VALUES ($1, $2, $3::int, $4, $5, $6, $7,
	-- The amount is irrelevant for an unknown product: the stock update will
	-- fail.
	coalesce((SELECT price_cents FROM product_stock WHERE product_id = $2), 0)::bigint * $3::int)
ON CONFLICT DO NOTHING
RETURNING order_id
