-- Returns a JSON array of invariant violations. The first three kinds halt the
-- product because its stock is unreliable. A single statement sees a consistent
-- snapshot. Only orders created since $1 are checked, as there may be millions.
--
-- The journal is summed only for products whose stock differs from
-- journal_totals. A full check, with $1 before 1970, sums it for all products,
-- so it also finds edits that bypassed the triggers.
--
-- Scalar subqueries force index lookups, where a join might scan a whole table.
WITH recent AS NOT MATERIALIZED (
	SELECT * FROM orders WHERE created_at >= $1
), summed AS MATERIALIZED (
	SELECT product_id, available, (SELECT coalesce(sum(change), 0) FROM stock_journal WHERE product_id = s.product_id) AS total
	FROM product_stock AS s
	WHERE product_id = ANY (ARRAY(
		SELECT product_id FROM product_stock LEFT JOIN journal_totals USING (product_id)
		WHERE available <> coalesce(total, 0) OR $1 < 'epoch'::timestamptz
	))
), found AS (
	SELECT 'stock_below_zero' AS invariant, true AS halts, product_id, available || ' available' AS what
	FROM product_stock WHERE available < 0
	UNION ALL
	SELECT 'stock_adrift', true, product_id, format('%s available, %s according to the journal', available, total)
	FROM summed WHERE available <> total
	UNION ALL
	SELECT 'key_twice', true, min(product_id), string_agg(order_id, ', ' ORDER BY order_id)
	FROM recent WHERE idempotency_key IS NOT NULL GROUP BY user_id, idempotency_key HAVING count(*) > 1
	UNION ALL
	SELECT 'order_without_stock', false, product_id, order_id
	FROM recent WHERE (SELECT true FROM stock_journal WHERE entry_id = recent.order_id || ':stock') IS NULL
	UNION ALL
	SELECT 'paid_without_payment', false, product_id, order_id
	FROM recent WHERE status = 'PAID' AND (SELECT transaction FROM payments WHERE payments.order_id = recent.order_id) IS NULL
	UNION ALL
	SELECT 'charged_but_cancelled', false, product_id, order_id
	FROM recent WHERE status = 'CANCELLED' AND (SELECT transaction FROM payments WHERE payments.order_id = recent.order_id) IS NOT NULL
), halt AS (
	UPDATE product_stock SET halted = invariant
	FROM found WHERE halts AND found.product_id = product_stock.product_id AND halted = ''
)
SELECT coalesce(json_agg(json_build_object('invariant', invariant, 'product', product_id, 'what', what)), '[]') FROM found
