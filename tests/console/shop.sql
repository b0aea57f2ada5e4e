-- The PostgreSQL database behind the restricted edges. All its rows are made up.
CREATE TABLE customers (id integer PRIMARY KEY, name text NOT NULL, email text, region text NOT NULL);
INSERT INTO customers
SELECT n, 'Customer ' || n, 'customer' || n || '@example.org', (ARRAY['north', 'south', 'east', 'west'])[(ARRAY[1, 1, 1, 2, 2, 3, 3, 4])[1 + n % 8]]
FROM generate_series(1, 500) n;
CREATE TABLE orders (id integer PRIMARY KEY, customer integer NOT NULL REFERENCES customers, day date NOT NULL, total numeric(9, 2) NOT NULL);
INSERT INTO orders
SELECT n, 1 + n * 7919 % 500, date '2025-01-01' + n % 365, 20 + n * 31 % 97 + n % 365 / 4.0 + 18 * sin(n % 365 / 25.0 + n * 7919 % 500 % 8 / 2.0)
FROM generate_series(1, 40000) n;
CREATE TABLE returns (id integer PRIMARY KEY, order_id integer NOT NULL REFERENCES orders, reason text);
CREATE TABLE "<img src=x onerror=alert(1)>" ("<b>bold</b>" text);
INSERT INTO "<img src=x onerror=alert(1)>" VALUES ('<script>alert(2)</script>'), ('=cmd()');
COMMENT ON TABLE "<img src=x onerror=alert(1)>" IS '<a href="javascript:alert(3)">click</a>';
COMMENT ON COLUMN orders.total IS 'With tax, in euros';
ANALYZE;

-- One peak among a million rows.
CREATE VIEW readings AS
SELECT n AS id, timestamp '2025-01-01' + n * interval '30 seconds' AS at, 'sensor-' || n % 4 AS sensor,
  (CASE n WHEN 654321 THEN 90 ELSE 20 + n % 1000 / 100.0 END)::float8 AS value
FROM generate_series(1, 1000000) n;

-- Stops halfway while a test holds the lock 29. With `filling`, the first half is more than a coordinator holds back.
-- With `noise`, no second attempt returns the same rows.
CREATE VIEW gated AS
SELECT n AS id, CASE n WHEN 150000 THEN pg_advisory_xact_lock_shared(29)::text END AS gate, repeat('x', 100) AS filling,
  random() AS noise
FROM generate_series(1, 300000) n;
