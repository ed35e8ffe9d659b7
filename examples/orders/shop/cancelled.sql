-- Cancels order $1 if its status is $2, and restores its stock. $3 is the
-- requesting user, or '' to skip the owner check, as for a declined payment.
WITH moved AS (
	UPDATE orders SET status = 'CANCELLED', due_at = NULL
	WHERE order_id = $1 AND status = $2 AND $3 IN ('', user_id)
	RETURNING order_id, product_id, quantity
), back AS (
	UPDATE product_stock AS s SET available = available + quantity
	FROM moved WHERE s.product_id = moved.product_id
)
INSERT INTO stock_journal (entry_id, product_id, change, order_id)
SELECT order_id || ':back', product_id, quantity, order_id FROM moved
