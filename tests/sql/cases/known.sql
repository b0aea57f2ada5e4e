-- # Joins of tables that share a column's name
-- Rows were missing from joins of tables with equal column names, because filters were pushed to the wrong side by name.

SELECT * FROM tickets t JOIN users u ON t.owner = u.id JOIN teams m ON t.team = m.id WHERE m.name = 'team1'
ORDER BY u.name, t.id;
SELECT * FROM tickets t JOIN users u ON t.owner = u.id JOIN teams m ON t.team = m.id WHERE m.name = 'team1';
SELECT t.id, u.name, m.name FROM tickets t JOIN users u ON t.owner = u.id JOIN teams m ON t.team = m.id
WHERE u.name = 'bob' ORDER BY m.name, t.id;
-- each side: LEFT | RIGHT | FULL | INNER
SELECT u.id, u.name, m.id, m.name FROM users u {side} JOIN teams m ON u.team = m.id WHERE m.name = 'team1'
ORDER BY u.name, u.id;
-- each side: LEFT | RIGHT | FULL | INNER
SELECT u.id, u.name, m.id, m.name FROM users u {side} JOIN teams m ON u.team = m.id WHERE u.name = 'bob'
ORDER BY m.name, u.id;
-- Filters above a RIGHT JOIN.
SELECT * FROM (SELECT u.name, m.name AS team, m.id FROM users u RIGHT JOIN teams m ON u.team = m.id) x
WHERE x.name IS NULL ORDER BY x.team, x.id;

-- # Decimal literals
-- A decimal literal is exact, not a double.

SELECT id FROM numbers WHERE n = 8.05;
SELECT id FROM numbers WHERE d = 8.05;
SELECT id FROM numbers WHERE n IN (8.05, 0.1);
SELECT id FROM numbers WHERE n BETWEEN 8.05 AND 8.05;
SELECT id FROM numbers WHERE n <> 8.05;
SELECT id, CASE n WHEN 8.05 THEN 'yes' ELSE 'no' END FROM numbers;
SELECT id, CASE WHEN n = 8.05 THEN 8.05 ELSE n END FROM numbers;
SELECT id FROM numbers WHERE n = d;
SELECT id FROM numbers WHERE m = d;
SELECT 0.1 + 0.2 = 0.3, 0.1 + 0.2, 1.10, 1.0 / 3 < 0.34;
SELECT id, n + 0.1, n * 1.1, n - 0.01 FROM numbers;
SELECT id FROM numbers WHERE d IN (0.1, 0.3);
SELECT sum(n) = 14.15, sum(n) FROM numbers;
SELECT id FROM numbers WHERE m = 12345.6789;
SELECT 12345678901234567890.123456789, 0.000000000000000000001;

-- # Integers that do not fit
-- PostgreSQL says that a value is out of range; wrapping around is silent and wrong.

SELECT CAST(300 AS SMALLINT) * CAST(300 AS SMALLINT);
SELECT id, s * s FROM extremes WHERE id = 6;
-- each op: + | * | -
SELECT b {op} b FROM extremes WHERE id = 2;
-- each op: + | *
SELECT i {op} i FROM extremes WHERE id = 1;
-- each column: s | i | b
SELECT -{column} FROM extremes WHERE id = 2;
-- each column: s | i | b
SELECT abs({column}) FROM extremes WHERE id = 2;
SELECT i - 1 FROM extremes WHERE id = 2;
SELECT b / -1 FROM extremes WHERE id = 2;
SELECT b % -1 FROM extremes WHERE id = 2;
-- `SUM(bigint)` is a numeric, and `SUM(integer)` a bigint.
SELECT sum(b) FROM extremes WHERE id IN (1, 4);
SELECT sum(i) FROM extremes WHERE i > 0;
SELECT sum(s), avg(s), avg(b) FROM extremes;
SELECT avg(b) FROM extremes WHERE id IN (1, 4);
SELECT sum(b) OVER (ORDER BY id) FROM extremes WHERE id IN (1, 4);
SELECT 9223372036854775807 + 1;
-- rows: SELECT 2147483648
-- differs: an integer literal has 64 bits.
SELECT 2147483647 + 1;
SELECT CAST(i AS smallint) FROM extremes WHERE id = 1;
SELECT CAST(b AS integer) FROM extremes WHERE id = 6;

-- # IN and NOT IN with NULLs
-- Under OR, with a constant on the left, correlated, inside IS NULL.

-- each op: IN | NOT IN
-- each set: bag | sack | full_set | hollow
SELECT id FROM numbers WHERE i {op} (SELECT k FROM {set}) OR id = 2;
-- each op: IN | NOT IN
-- each set: bag | full_set | hollow
-- each left: 1 | 9 | NULL
SELECT id FROM numbers WHERE {left} {op} (SELECT k FROM {set});
-- each op: IN | NOT IN
SELECT id FROM numbers o WHERE i {op} (SELECT k FROM bag s WHERE s.k <> o.id);
-- each op: IN | NOT IN
-- each set: bag | full_set | hollow
SELECT id FROM numbers WHERE (i {op} (SELECT k FROM {set})) IS NULL;
-- each op: IN | NOT IN
SELECT id FROM numbers WHERE (i {op} (SELECT k FROM bag)) IS NOT TRUE;
-- each op: IN | NOT IN
SELECT id FROM numbers WHERE NOT (i {op} (SELECT k FROM bag));

-- # IS DISTINCT FROM
-- `a IS DISTINCT FROM b AND c` is `(a IS DISTINCT FROM b) AND c`.

SELECT id FROM truths WHERE p IS DISTINCT FROM q AND q;
SELECT id FROM truths WHERE p IS NOT DISTINCT FROM q OR p;
SELECT id, i IS DISTINCT FROM b AND id > 2 FROM numbers;
SELECT id, i IS NOT DISTINCT FROM b AND id > 2 FROM numbers;
SELECT id, i IS DISTINCT FROM b + 1, i IS NOT DISTINCT FROM NULL FROM numbers;

-- # Clauses that other databases have
-- If they were parsed and ignored, all rows would be returned. PostgreSQL accepts none of these; the mesh must refuse them.

-- each clause: PREWHERE k = 2 | START WITH k = 1 CONNECT BY k = 2 | PARTITION (p0) | SAMPLE 0.1 | FOR JSON AUTO | SETTINGS a = 1 | FORMAT CSV | FOR SYSTEM_TIME AS OF '2020-01-01' | AT (TIMESTAMP => '2020-01-01') | VERSION AS OF 3
-- rows: an error
-- only: pg
SELECT k FROM bag {clause};
-- each kind: ROLLUP | CUBE
-- rows: SELECT k, count(*) FROM bag GROUP BY {kind} (k)
-- differs: MariaDB's syntax is supported too.
SELECT k, count(*) FROM bag GROUP BY k WITH {kind};
-- rows: an error
-- only: pg
SELECT k FROM bag GROUP BY k WITH TOTALS;
-- PostgreSQL reads it as an alias.
-- only: pg
SELECT k FROM bag FINAL;
-- rows: an error
-- only: pg
SELECT * ILIKE 'a%' FROM bag;
-- only: pg
SELECT count(*) <= 10 FROM bag TABLESAMPLE BERNOULLI (0);
-- only: pg
SELECT count(*) FROM bag TABLESAMPLE BERNOULLI (0);
SELECT * FROM unnest(ARRAY['a', 'b']) WITH ORDINALITY;

-- # EXCEPT ALL and INTERSECT ALL
-- Duplicates count: `{1,1,2} EXCEPT ALL {1}` is `{1,2}`.

-- each op: EXCEPT ALL | INTERSECT ALL | UNION ALL | EXCEPT | INTERSECT | UNION
SELECT k, v FROM bag {op} SELECT k, v FROM sack;
-- each op: EXCEPT ALL | INTERSECT ALL
SELECT k FROM bag {op} SELECT k FROM sack ORDER BY k;

-- # SIMILAR TO
-- It takes the standard's patterns, not regular expressions.

-- each pattern: a% | a_c | (a|A)pple | a.c | [a-c]+ | %(0|c) | a{2} | apple
SELECT id FROM words WHERE t SIMILAR TO '{pattern}';

-- # Dates and intervals

SELECT id, day + INTERVAL '36 hours', day - INTERVAL '1 hour' FROM moments;
SELECT DATE '2024-01-01' + INTERVAL '36 hours';

-- # Sorting over ROLLUP

SELECT region, product, sum(pieces) FROM sales GROUP BY ROLLUP (region, product) ORDER BY region, product, 3;
SELECT region, sum(pieces) FROM sales GROUP BY ROLLUP (region) ORDER BY region DESC, 2;

-- # Minus zero

SELECT id FROM numbers WHERE d * -1 IN (0.0, 1.5, 2.5, 3.5, 4.5);
SELECT id FROM numbers WHERE d * -1 = 0;
SELECT count(DISTINCT x) FROM (SELECT d AS x FROM numbers WHERE id = 7 UNION ALL SELECT -d FROM numbers WHERE id = 7) y;

-- # LIKE with an escape

SELECT id FROM words WHERE t LIKE '100!%' ESCAPE '!';
SELECT id FROM words WHERE t NOT LIKE '100!%' ESCAPE '!';
SELECT id FROM words WHERE t LIKE u ESCAPE '!';
SELECT id FROM words WHERE t LIKE 'a!_c' ESCAPE '!';
SELECT id FROM words WHERE t LIKE 'back\\%';
SELECT id FROM words WHERE t LIKE 'back\%' ESCAPE '';

-- # Moments that are finer than a column

SELECT id FROM moments WHERE seen = TIMESTAMP '2024-01-01 00:00:00.4';
SELECT id FROM moments WHERE day = TIMESTAMP '2024-01-31 00:00:00.4';
SELECT id FROM moments WHERE day = TIMESTAMP '2024-01-31 00:00:00';
SELECT id FROM moments WHERE day < TIMESTAMP '2024-01-31 00:00:00.4';
SELECT id FROM numbers WHERE i < 2.5;
SELECT id FROM numbers WHERE i = 2.5 OR b = 1.5;

-- # Casts that round, cut or fill

SELECT CAST(2.5 AS INT), CAST(3.5 AS INT), CAST(-2.5 AS INT), CAST(2.4 AS INT), CAST(-2.6 AS bigint);
SELECT id, CAST(n AS integer), CAST(m AS bigint) FROM numbers;
SELECT id, CAST(d AS integer) FROM numbers WHERE d < 100;
SELECT id, CAST(t AS VARCHAR(2)) FROM words;
SELECT CAST('abc' AS VARCHAR(2)), CAST('abc' AS CHAR(2)), CAST('abc' AS CHAR);
SELECT 2^3, 2^0.5, 2 ^ 3 ^ 2, -2 ^ 2, 0 - 2 ^ 2, 2 ^ -1 ^ 2, ~1 + 1, ~1 & 3, -1::int * 2;
SELECT ARRAY[1] || NULL, NULL || ARRAY[1], ARRAY[1] || NULL::int;
SELECT id, i ^ 2 FROM numbers;
SELECT id, to_char(day, 'YYYY-MM-DD') FROM moments;
SELECT id, to_char(seen, 'YYYY-MM-DD HH24:MI:SS') FROM moments;
SELECT to_char(DATE '2024-01-31', 'YYYY-MM-DD'), to_char(1234.5, '9,999.99');
-- `ORDER BY` with an expression sees the tables' columns, not the aliases.
SELECT -id AS id FROM numbers ORDER BY id + 0;
SELECT -id AS id FROM numbers ORDER BY id;

-- # What users of other databases miss
-- Each of these was refused in an earlier version.

SELECT id FROM numbers o WHERE i NOT IN (SELECT k FROM full_set s WHERE s.k <> o.id)
AND b NOT IN (SELECT k FROM sack s WHERE s.k > o.id);
SELECT id, EXISTS (SELECT 1 FROM bag WHERE k = i), i IN (SELECT k FROM bag), i NOT IN (SELECT k FROM full_set) FROM numbers;
SELECT id, CASE WHEN EXISTS (SELECT 1 FROM bag WHERE k = i) THEN 'in' ELSE 'out' END FROM numbers;
SELECT id, CASE WHEN i IN (SELECT k FROM bag) THEN 'in' ELSE 'out' END FROM numbers;
TABLE users ORDER BY id LIMIT 2;
SELECT id, i ISNULL, i + 1 NOTNULL AS known, NOT i ISNULL FROM numbers WHERE b NOTNULL OR d ISNULL;
SELECT isnull, current_role FROM (SELECT id AS isnull, name AS current_role FROM users) u;
SELECT current_role = current_user, current_schema = current_schema();
SELECT id, trim(FROM t), cardinality('{1,2}'::int ARRAY), '{a}'::text ARRAY[1] AS one FROM words;
SELECT id FROM numbers ORDER BY id FETCH FIRST 3 ROWS ONLY;
SELECT id FROM numbers ORDER BY id OFFSET 2 ROWS FETCH NEXT ROW ONLY;
SELECT u.id, x.id FROM users u CROSS JOIN LATERAL (SELECT id FROM tickets t WHERE t.owner = u.id ORDER BY id LIMIT 2) x;
SELECT u.id, x.id FROM users u LEFT JOIN LATERAL (SELECT id FROM tickets t WHERE t.owner = u.id ORDER BY id LIMIT 1) x
ON true;
-- each op: IN | NOT IN
SELECT id FROM numbers WHERE (i, 'a') {op} (SELECT k, v FROM bag);
-- each op: < | > | <= | >= | <>
SELECT id, (SELECT max(k) FROM bag WHERE k {op} i) FROM numbers;
-- each op: < | > | <= | >= | <>
SELECT id FROM numbers WHERE EXISTS (SELECT 1 FROM bag WHERE k {op} i);
SELECT id, doc -> 'a', doc ->> 'a', doc -> 'b' ->> 'c', doc -> 'l' -> 0 FROM others;
SELECT TIME '10:30:00', TIMESTAMP '9999-12-31 23:59:59', TIMESTAMP '0001-01-01 00:00:00', DATE '0001-01-01';
SELECT id FROM others WHERE clock > TIME '10:00:00';
SELECT id FROM moments WHERE seen < TIMESTAMP '2999-01-01 00:00:00';
SELECT id FROM truths WHERE p = true;

-- # Functions that users of other databases miss

SELECT id, sign(i), sign(d), sign(n), mod(i, 3), mod(n, 3) FROM numbers;
SELECT id, age(later, seen), age(day) IS NULL FROM moments;
SELECT mode() WITHIN GROUP (ORDER BY k) FROM bag;
SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY n), percentile_disc(0.25) WITHIN GROUP (ORDER BY i) FROM numbers;
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY d) FROM numbers;
SELECT json_agg(k ORDER BY k) FROM full_set;
-- rows: SELECT id, extract(year FROM day), extract(month FROM day), extract(day FROM day) FROM moments
-- differs: PostgreSQL has no such functions.
SELECT id, year(day), month(day), day(day) FROM moments;
-- rows: SELECT string_agg(v, ',' ORDER BY k) FROM full_set
-- differs: PostgreSQL has no such function.
SELECT group_concat(v ORDER BY k) FROM full_set;
-- rows: SELECT v FROM full_set WHERE k = 5
-- differs: PostgreSQL has no such function.
SELECT max_by(v, k) FROM full_set;
-- rows: SELECT v FROM full_set WHERE k = 1
-- differs: PostgreSQL has no such function.
SELECT min_by(v, k) FROM full_set;
-- rows: SELECT id, day + 1 FROM moments
-- differs: PostgreSQL has no such function.
SELECT id, date_add(day, INTERVAL '1 day') FROM moments;

-- # Bound values
-- Parameters keep their own type, whatever the column's type is.

-- each value: 1.5 | 1 | 7e0 | '7' | NULL
-- bind: {value}
SELECT id FROM numbers WHERE i = ?;
-- each value: 8.05 | 8.051 | 8.05e0 | 1
-- bind: {value}
SELECT id FROM numbers WHERE n = ?;
-- bind: 2.5
SELECT id FROM numbers WHERE i < ?;
-- bind: 3000000000
SELECT id FROM numbers WHERE i < ?;
-- bind: TIMESTAMP '2024-01-31 00:00:00.4'
SELECT id FROM moments WHERE day < ?;
-- bind: 'apple ', 'a%'
SELECT id FROM words WHERE t = ? OR t LIKE ?;
-- bind: 1
SELECT ?;
-- bind: 'a', 2
SELECT ? || 'b', ? + 1;
-- bind: 3
SELECT id FROM numbers ORDER BY id LIMIT ?;

-- # Numbers in CSV and NDJSON
-- Without declared types, values with a sign or leading zeros are texts, and long numbers keep their digits.

SELECT * FROM calls;
SELECT a.phone, b.phone FROM calls a JOIN calls b ON a.ticket = b.ticket;
SELECT count(DISTINCT ticket), sum(price), max(code) FROM calls;
SELECT ticket FROM calls WHERE ticket = 12345678901234567891;
SELECT phone FROM calls WHERE phone = '+4915112345678' AND price = 8.05;

-- # Columns of every type
-- `SELECT *` has all columns: those of rare types as text.

-- rows: SELECT id, host(address), net::text, price::numeric, doc::text, span::text, clock::text, flags::text, spot::text, words::text, plain FROM rare
SELECT * FROM rare;
SELECT count(*) FROM rare;

-- # What a source compares in its own way
-- MariaDB compares 1024 bytes of long texts and cuts a literal to a column's digits; PostgreSQL cuts what is compared with a `name`.

SELECT count(*), count(DISTINCT id) FROM essays GROUP BY t;
SELECT count(DISTINCT t), min(id) FROM essays;
SELECT a.id, b.id FROM essays a JOIN essays b ON a.t = b.t;
-- each op: = | < | >= | <>
SELECT id FROM essays WHERE seen {op} TIMESTAMP '2024-01-01 00:00:00.4';
SELECT id FROM essays WHERE seen IN (TIMESTAMP '2024-01-01 00:00:00.4', TIMESTAMP '2024-01-01 00:00:01');
-- rows: SELECT 1 WHERE false
-- differs: the literal is not cut to the length of a `name`.
SELECT id FROM others WHERE label = 'nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn';
SELECT id FROM others WHERE label = 'two' OR label > 'm';
