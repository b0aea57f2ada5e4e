-- # Arithmetic
-- Every pair of numeric types: values, overflow, division by zero and what becomes of NULL.

-- each op: + | - | *
-- each a: s | i | b | d | n | m
-- each b: s | i | b | d | n | m
SELECT id, {a} {op} {b} FROM numbers;
-- each a: s | i | b | d | n | m
-- each b: s | i | b | d | n | m
SELECT id, {a} / {b} FROM numbers WHERE {b} <> 0;
-- each a: s | i | b | n | m
-- each b: i | b | n | m
SELECT id, {a} % {b} FROM numbers WHERE {b} <> 0;
-- each a: i | b | d | n
-- each b: i | d | n
SELECT id, {a} / {b} FROM numbers;
-- each a: i | n
SELECT id, {a} % i FROM numbers;
SELECT 7 / 2, -7 / 2, 7 % -3, -7 % 3, 7.0 / 2, 7 / 2.0, 7e0 / 2, 1 / 3.0;
SELECT id, -i, - n, +d, - - b, abs(i), abs(n), abs(d) FROM numbers;
SELECT id, i & 6, i | 8, i # 5, ~i, i << 2, i >> 1 FROM numbers;
SELECT 1 + 2 * 3 - 4 / 2, (1 + 2) * 3, 2 - 3 - 4, 100 / 10 / 5, 2 * 3 % 4;
SELECT id, i + NULL, n * NULL, NULL / i FROM numbers;
-- each expression: 1 / 0 | 1.0 / 0 | 1e0 / 0 | 1 % 0 | 1.5 % 0 | 0 / 0 | mod(1, 0) | ln(0) | sqrt(-1) | ln(-1) | 0.0 ^ -1
SELECT {expression};
-- rows: an error
-- differs: functions such as `exp` compute with doubles.
SELECT exp(1000e0);
-- each product: 1e308 * 1e308::double precision | 1e308::double precision + 1e308::double precision
-- rows: SELECT 'Infinity'::double precision
-- differs: a result outside the range of a double is infinite.
SELECT {product};
-- CASE evaluates a branch only if its condition holds.
SELECT id, CASE WHEN i <> 0 THEN 10 / i END FROM numbers;
SELECT id FROM numbers WHERE CASE WHEN i = 0 THEN false ELSE 10 / i > 1 END;
SELECT id, s + s, s * 10 FROM numbers;
-- rows: SELECT 'Infinity'::double precision
-- differs: a result outside the range of a double is infinite.
SELECT d * 10 FROM extremes WHERE id = 1;
SELECT n + 1 FROM extremes WHERE id = 5;
SELECT b + i, b - s FROM extremes WHERE id > 2;

-- # Decimals
-- Results are exact, with the digits that the operands need.

SELECT id, n + m, n - m, n * m, n * n, m * m FROM numbers;
SELECT id, n / 3, n / m FROM numbers WHERE m <> 0;
-- each digits: 0 | 1 | -1 | 2
SELECT id, round(n, {digits}), trunc(n, {digits}), round(m, {digits}) FROM numbers;
SELECT id, round(n), ceil(n), floor(n), trunc(n), round(d), ceil(d), floor(d) FROM numbers;
SELECT round(0.5), round(1.5), round(2.5), round(-0.5), round(-1.5), round(2.5e0), round(0.5e0), round(1.005, 2);
SELECT sum(n), avg(n), min(n), max(n), sum(m), avg(m), sum(n * m), sum(DISTINCT n) FROM numbers;
SELECT sum(n), sum(m), avg(m), min(n), max(n) FROM extremes WHERE id > 2;
SELECT sum(n) FROM extremes;
SELECT 0.1 + 0.2, 1.1 * 1.1, 1.00 * 2.000, 3.0 - 3, 1e2, 1.5e-3, .5, 5.;
SELECT CAST(1.005 AS decimal(10,2)), CAST(-1.005 AS decimal(10,2)), CAST('1.239' AS decimal(10,2));
SELECT CAST(12345.6 AS decimal(5,2));
SELECT CAST(9.995 AS decimal(3,2));
SELECT id, CAST(m AS decimal(10,1)), CAST(d AS decimal(20,2)), CAST(i AS decimal(5,1)) FROM numbers WHERE d < 1000;
SELECT 12345678901234567890 * 10, 99999999999999999999 + 1;
SELECT id, n = 8.050, n > 8.049999, n < 8.0500001 FROM numbers;

-- # Functions of numbers

-- each f: sqrt(abs(d)) | exp(s) | ln(b) | log(b) | log10(b) | cbrt(d) | power(i, 2) | power(d, 3) | sin(d) | cos(d) | tan(s) | atan(d) | radians(d) | degrees(s) | sign(n) | sign(i) | pi() + s | atan2(d, 2)
SELECT id, {f} FROM numbers WHERE b > 0 AND d < 100;
SELECT gcd(12, 18), lcm(4, 6), factorial(5), greatest(1, NULL, 3), least(2, NULL, 1), greatest(1, 2.5), div(7, 2);
SELECT id, greatest(i, b, s), least(i, b, s), greatest(n, d), coalesce(i, b, s), nullif(i, 7), nullif(n, 8.05) FROM numbers;
SELECT id, mod(i, 3), mod(b, -3), mod(n, 1.5) FROM numbers;
SELECT width_bucket(5.35, 0.024, 10.06, 5), to_hex(255), trunc(-7.9), round(-7.5);

-- # Literals

-- rows: SELECT 31
-- differs: PostgreSQL has these since version 16.
SELECT 0x1F;
SELECT 1e10, 1E+2, 2.5e-2, -1.5e3, 1e-10;
SELECT 9223372036854775807, -9223372036854775808, 9223372036854775808, 2147483648, 18446744073709551616;
SELECT 5000000000000000000 / 10000000000000000000, 10000000000000000000 / 4000000000000000000, 10000000000000000000 % 7;
SELECT 10000000000000000000 / n, 10000000000000000000 + n, n - 18446744073709551615 FROM (VALUES (4), (-8)) t (n);
SELECT h / t, 1 / u, 2 / u FROM (VALUES (100::numeric(5, 2), 0.5::numeric(38, 35), 0.1::numeric(38, 37))) v (h, t, u);
SELECT 'it''s', '', E'a\tb\\n\n', E'\u00e4\x41', U&'\00e4', $$it's$$, $tag$a $$ b$tag$;
SELECT 'a'
'b';
SELECT true, false, NULL, 'no'::boolean, 't'::boolean, CAST('off' AS boolean);
SELECT DATE '2024-02-29', TIMESTAMP '2024-02-29 12:30', '2024-02-29'::date, TIMESTAMP '2024-02-29 12:30:45.123456';
SELECT DATE '2023-02-29';
SELECT TIMESTAMP '2023-12-31 24:00:00', TIMESTAMP '2023-12-31T23:59:59';
SELECT INTERVAL '1 year 2 months 3 days 04:05:06.7', INTERVAL '1' DAY, INTERVAL '90 minutes', INTERVAL 'P1Y2M';
SELECT B'101';
-- rows: SELECT '\xff'::bytea
-- differs: `X'..'` has bytes, as in the standard.
SELECT X'ff';
-- each factor: 0.0 | 0 | 1.0 | coalesce(0.0, 8.05 + id) | CASE WHEN true THEN 0.0 ELSE 8.05 + id END
SELECT id, n * {factor}, coalesce(n, 2.50) * {factor} + 1 FROM numbers WHERE coalesce(n, 2.50) * {factor} + 1 IN (1.00, 3.500);

-- # Numbers that are not valid
SELECT 0b12;
SELECT 1_0x;
