-- Returns a JSON array of invariant violations. The first three kinds halt the
-- product because its stock is unreliable. A single statement sees a consistent
-- snapshot. Only orders created since $1 are checked, as there may be millions.
WITH recent AS NOT MATERIALIZED (
	SELECT * FROM orders WHERE created_at >= $1
), found AS (
	SELECT 'stock_below_zero' AS invariant, true AS halts, product_id, available || ' available' AS what
	FROM product_stock WHERE available < 0
	UNION ALL
	SELECT 'stock_adrift', true, product_id, format('%s available, %s according to the journal', available, coalesce(change, 0))
	FROM product_stock
	LEFT JOIN (SELECT product_id, sum(change) AS change FROM stock_journal GROUP BY product_id) AS journal USING (product_id)
	WHERE available <> coalesce(change, 0)
	UNION ALL
	SELECT 'key_twice', true, min(product_id), string_agg(order_id, ', ' ORDER BY order_id)
	FROM recent WHERE idempotency_key IS NOT NULL GROUP BY user_id, idempotency_key HAVING count(*) > 1
	UNION ALL
	SELECT 'order_without_stock', false, product_id, order_id
	FROM recent WHERE NOT EXISTS (SELECT FROM stock_journal WHERE entry_id = recent.order_id || ':stock')
	UNION ALL
	SELECT 'paid_without_payment', false, product_id, order_id
	FROM recent WHERE status = 'PAID' AND (SELECT transaction FROM payments WHERE payments.order_id = recent.order_id) IS NULL
	UNION ALL
	SELECT 'charged_but_cancelled', false, product_id, order_id
	FROM recent JOIN payments USING (order_id) WHERE status = 'CANCELLED' AND transaction IS NOT NULL
), halt AS (
	UPDATE product_stock SET halted = invariant
	FROM found WHERE halts AND found.product_id = product_stock.product_id AND halted = ''
)
SELECT coalesce(json_agg(json_build_object('invariant', invariant, 'product', product_id, 'what', what)), '[]') FROM found
