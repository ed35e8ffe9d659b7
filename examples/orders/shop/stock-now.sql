-- Converts $2, rather than the column, so that the primary key is used. Text
-- that is not a bigint matches nothing.
SELECT row_to_json(p) FROM (
	SELECT product_id AS "productId", available, halted FROM product_stock
	WHERE ('', '') = ($1, $3) AND product_id = CASE
		WHEN $2::text !~ '^(0|-?[1-9][0-9]{0,18})$' THEN NULL
		WHEN abs($2::numeric) <= 9223372036854775807 THEN $2::bigint
	END
) AS p
