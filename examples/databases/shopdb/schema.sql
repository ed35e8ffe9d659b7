CREATE TABLE orders (id bigserial PRIMARY KEY, customer text NOT NULL);
CREATE TABLE items (id bigserial PRIMARY KEY, order_id bigint NOT NULL REFERENCES orders DEFERRABLE);
CREATE TABLE audits (order_id bigint NOT NULL);
