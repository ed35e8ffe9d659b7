-- Runs at every startup and creates the tables if they are missing. Add schema
-- changes as separate migrations.
SELECT pg_advisory_xact_lock(1001); -- instances may start concurrently
DO $schema$ BEGIN
-- Avoid CREATE INDEX IF NOT EXISTS: even if the index exists, it waits for open
-- order transactions and blocks new ones.
IF to_regclass('product_stock') IS NOT NULL THEN
	RETURN;
END IF;

CREATE SEQUENCE order_number START 1001;

CREATE TABLE product_stock (
	product_id  bigint PRIMARY KEY,
	available   int    NOT NULL,
	last_fence  bigint NOT NULL DEFAULT 0,  -- fencing token of the last writer
	price_cents int    NOT NULL,
	halted      text   NOT NULL DEFAULT '', -- why sales are halted, or ''; see check.sql
	CONSTRAINT stock_not_negative CHECK (available >= 0)
);

CREATE TABLE orders (
	order_id            text PRIMARY KEY DEFAULT 'o' || nextval('order_number'),
	user_id             text   NOT NULL,
	product_id          bigint NOT NULL,
	quantity            int    NOT NULL,
	address_version     text   NOT NULL,
	coupon_id           text,
	idempotency_key     text, -- null if the client sent none
	request_fingerprint text   NOT NULL,
	status              text   NOT NULL DEFAULT 'CREATED'
		CHECK (status IN ('CREATED', 'PAYING', 'PAID', 'CANCELLED', 'UNCLEAR')),
	amount_cents        bigint NOT NULL,
	created_at          timestamptz NOT NULL DEFAULT now(),
	paid_at             timestamptz,
	due_at              timestamptz DEFAULT now(), -- when a worker may claim it; null if no work remains
	looks               int    NOT NULL DEFAULT 0,
	-- Guarantees one order per idempotency key, even if Redis loses data.
	CONSTRAINT orders_user_idempotency_unique UNIQUE (user_id, idempotency_key)
);
CREATE INDEX orders_due ON orders (due_at) WHERE due_at IS NOT NULL;
-- Without a key, one unpaid order for each user and product.
CREATE UNIQUE INDEX orders_one_open ON orders (user_id, product_id)
	WHERE idempotency_key IS NULL AND status IN ('CREATED', 'PAYING', 'UNCLEAR');
CREATE UNIQUE INDEX orders_coupon_once ON orders (coupon_id) WHERE status <> 'CANCELLED';

CREATE TABLE stock_journal (
	entry_id   text PRIMARY KEY, -- 42:first, o1001:stock, o1001:back
	product_id bigint NOT NULL,
	change     int    NOT NULL,
	order_id   text   REFERENCES orders,
	at         timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX stock_journal_product ON stock_journal (product_id) INCLUDE (change);

CREATE TABLE payments (
	payment_request_id text PRIMARY KEY, -- o1001:pay; sent to the provider
	order_id           text   NOT NULL UNIQUE REFERENCES orders,
	amount_cents       bigint NOT NULL,
	asked_at           timestamptz NOT NULL DEFAULT now(),
	transaction        text -- the provider's ID; null if declined or the outcome is unknown
);

CREATE TABLE outbox (
	event_id text PRIMARY KEY, -- o1001:paid
	kind     text  NOT NULL,
	order_id text  NOT NULL REFERENCES orders,
	body     jsonb NOT NULL,
	due_at   timestamptz NOT NULL DEFAULT now(),
	sent_at  timestamptz
);
CREATE INDEX outbox_due ON outbox (due_at) WHERE sent_at IS NULL;

-- Belongs to the event consumer, which may receive duplicates. In production,
-- the consumer would have its own database.
CREATE TABLE parcels (
	event_id text PRIMARY KEY,
	order_id text NOT NULL UNIQUE
);
END $schema$;

-- Migration: building these indexes blocks new orders, and startup fails if it
-- takes more than 5 s. On a large database, create them in advance with CREATE
-- INDEX CONCURRENTLY.
DO $later$ BEGIN
IF to_regclass('orders_created') IS NULL OR to_regclass('orders_unsettled') IS NULL THEN
	CREATE INDEX IF NOT EXISTS orders_created ON orders (created_at);
	CREATE INDEX IF NOT EXISTS orders_unsettled ON orders (order_id) WHERE status IN ('PAYING', 'UNCLEAR');
END IF;
END $later$;

-- Migration: journal_totals holds the sum of each product's journal entries, so
-- that check.sql need not read the journal. Filling it blocks new orders. If
-- that takes more than 5 s, run this file in advance with psql -1 -f.
DO $totals$ BEGIN
IF to_regclass('journal_totals') IS NOT NULL THEN
	RETURN;
END IF;

CREATE TABLE journal_totals (
	product_id bigint PRIMARY KEY,
	total      bigint NOT NULL
);

-- Triggers also see manual edits. SECURITY DEFINER lets roles that predate this
-- table keep writing to the journal.
CREATE FUNCTION update_journal_totals() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
	IF TG_OP = 'TRUNCATE' THEN
		DELETE FROM journal_totals;
	END IF;
	IF TG_OP IN ('UPDATE', 'DELETE') THEN
		INSERT INTO journal_totals AS t SELECT product_id, -sum(change) FROM removed GROUP BY product_id
		ON CONFLICT (product_id) DO UPDATE SET total = t.total + excluded.total;
	END IF;
	IF TG_OP IN ('UPDATE', 'INSERT') THEN
		INSERT INTO journal_totals AS t SELECT product_id, sum(change) FROM added GROUP BY product_id
		ON CONFLICT (product_id) DO UPDATE SET total = t.total + excluded.total;
	END IF;
	RETURN NULL;
END $$;
EXECUTE format('ALTER FUNCTION update_journal_totals SET search_path = %I, pg_temp', current_schema());
REVOKE ALL ON FUNCTION update_journal_totals FROM PUBLIC;

CREATE TRIGGER totals_insert AFTER INSERT ON stock_journal REFERENCING NEW TABLE AS added
	EXECUTE FUNCTION update_journal_totals();
CREATE TRIGGER totals_update AFTER UPDATE ON stock_journal REFERENCING OLD TABLE AS removed NEW TABLE AS added
	EXECUTE FUNCTION update_journal_totals();
CREATE TRIGGER totals_delete AFTER DELETE ON stock_journal REFERENCING OLD TABLE AS removed
	EXECUTE FUNCTION update_journal_totals();
CREATE TRIGGER totals_truncate AFTER TRUNCATE ON stock_journal
	EXECUTE FUNCTION update_journal_totals();

-- CREATE TRIGGER has locked out writers, so no entry is missed.
INSERT INTO journal_totals SELECT product_id, sum(change) FROM stock_journal GROUP BY product_id;
END $totals$;
