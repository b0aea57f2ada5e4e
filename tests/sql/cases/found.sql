-- # Found by random statements
-- Minimal statements that DataFusion once answered wrongly.

-- `k = k` is not true where an outer join has left NULL.
SELECT 1 FROM hollow a RIGHT JOIN sack b ON a.k = b.k WHERE a.k = a.k;
SELECT b.k FROM full_set a RIGHT JOIN sack b ON a.k = b.k WHERE a.k <= a.k;
-- An aggregate without groups has one row, and a condition above it may remove that.
SELECT 1 FROM (SELECT false AS c FROM (SELECT min(k) FROM sack) x) y WHERE y.c;
SELECT 1 FROM (SELECT min(k) AS m, 2 AS two FROM sack) x WHERE two = 3;
-- each left: NULL::date | DATE '2023-12-31'
-- each right: NULL::date | DATE '2023-12-31' | day
-- each op: IN | NOT IN
SELECT id FROM numbers WHERE {left} {op} (SELECT {right} FROM moments);
-- each op: IN | NOT IN
SELECT k FROM bag a WHERE 'a' {op} (SELECT 'a' FROM users u WHERE u.id = a.k);
SELECT b.k FROM bag a FULL JOIN sack b ON false WHERE a.k NOT IN (SELECT 1 FROM tickets t WHERE t.id < b.k);
SELECT id FROM numbers WHERE 8.05 NOT IN (SELECT 1.00 + k FROM sack);
SELECT id FROM sales WHERE (day IN (SELECT NULL::date FROM tickets)) IS NOT FALSE;
-- A constant column is sorted already, but not under an outer join.
SELECT max(1.5) OVER (PARTITION BY x.c) FROM (SELECT 1 AS c, 1 AS d FROM sales) x LEFT JOIN hollow h ON x.d = h.k;
SELECT max(1.5) OVER (ORDER BY x.c) FROM (SELECT 'a' AS c FROM tickets) x LEFT JOIN full_set f ON x.c = f.v;
-- each not:  | NOT
-- each op: = | <
SELECT x.id FROM (SELECT t.id, {not} EXISTS (SELECT 1 FROM bag b WHERE b.k {op} t.owner) AS c FROM tickets t) x WHERE x.c;
SELECT id FROM numbers n WHERE (SELECT count(1) FROM users u WHERE u.team = n.s) NOT IN (SELECT 2 FROM sales);
SELECT DISTINCT x.c FROM (SELECT (day NOT IN (DATE '2023-12-31')) IS NOT TRUE AS c FROM sales) x;
SELECT max(NULL::float8), max(NULL::decimal(10,2)) FROM tickets;
SELECT 1 FROM (SELECT max(x.c) AS a, max(CAST(x.c AS text)) AS b FROM (SELECT 1 AS c FROM hollow) x) y;
SELECT coalesce((SELECT hours FROM tickets WHERE false), x.c) FROM (SELECT 8.05 AS c FROM full_set) x;
SELECT nullif(8.05, NULL::decimal(10,2)) FROM bag;
SELECT 1 FROM (SELECT min(v) FROM full_set) x LEFT JOIN numbers n ON false WHERE n.s BETWEEN 7 AND n.b;
SELECT 1 FROM (SELECT min(k) FROM sack) x WHERE (SELECT false FROM users WHERE false);
SELECT 1 FROM (SELECT max(k) FROM sack) x JOIN bag b ON NULL::boolean;
SELECT count(*) OVER (ORDER BY c.day DESC) FROM sales a CROSS JOIN teams b CROSS JOIN sales c
WHERE EXISTS (SELECT 1 FROM sales d WHERE d.day = a.day);
-- each over: ORDER BY abs(i * 2) DESC | PARTITION BY abs(i) | ORDER BY CAST(abs(coalesce(i, 1)) AS text) DESC
SELECT id, max(m) OVER ({over}) FROM numbers;
WITH x AS (SELECT k AS c FROM sack) SELECT id, (SELECT count(*) FROM x WHERE x.c < n.id) FROM numbers n;
WITH x AS (SELECT 1 FROM sack) SELECT 1 FROM numbers n RIGHT JOIN x ON 8.05 = n.n;
SELECT 8.05, 'a' FROM truths UNION SELECT amount, 'a' FROM sales;
SELECT coalesce(n, 8.05), coalesce(m, 8.05), CASE WHEN id > 20 THEN n ELSE 8.05 END FROM numbers;
SELECT DISTINCT (0.1 + a.id) - (0.1 + b.k) FROM words a CROSS JOIN sack b;
SELECT max(day::timestamp), max(day) FROM moments;
-- A LIMIT does not limit the rows that a window function counts.
SELECT * FROM (SELECT count(*) OVER () AS c, min(1.00) OVER (PARTITION BY length('a') ORDER BY owner / 2 DESC) AS m
FROM tickets) q ORDER BY 2 DESC NULLS LAST, 1 LIMIT 9;
SELECT * FROM (SELECT count(*) OVER () AS c, false AS f, min(1.00) OVER (PARTITION BY length('a') ORDER BY owner / 2 DESC)
AS m FROM tickets) q ORDER BY 3 DESC NULLS LAST, 1 NULLS FIRST, 2 DESC LIMIT 9 OFFSET 1;
SELECT 'a' FROM (SELECT max(1) FROM numbers) x WHERE NOT EXISTS (SELECT 1 FROM moments);
-- Expressions that the engine rewrites keep their names in a FILTER and in a window's ORDER BY.
-- each expression: v || 'a' | CAST(k AS text) || 'a' | 'a' || 'b' | CAST(v AS varchar(1)) | k ^ 2 | CAST(k + 0.5 AS integer)
SELECT rank() OVER (ORDER BY {expression}), count(*) OVER (PARTITION BY {expression}) FROM bag;
-- each condition: v || 'a' = 'aa' | k ^ 2 > 3 | CAST(k + 0.5 AS integer) = 3 | v SIMILAR TO 'a%'
SELECT count(*) FILTER (WHERE {condition}) FROM bag;
-- A condition protects the expressions after it from errors.
SELECT id, CASE WHEN i <> 0 AND 10 / i > 1 THEN 1 END FROM numbers;
SELECT id FROM numbers WHERE i <> 0 AND 10 / i > 1;
SELECT id FROM numbers WHERE i = 0 OR 10 / i > 1;
-- An outer join keeps the order of what it reads, or says that it does not.
-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN
SELECT a.id, a.t, b.id FROM words a {join} moments b ON a.id = b.id ORDER BY a.t, a.id, b.id;
-- each join: JOIN | LEFT JOIN | RIGHT JOIN
SELECT a.id, a.t, b.id FROM moments b {join} words a ON a.id = b.id ORDER BY a.t DESC, a.id, b.id;
SELECT a.id, max(a.t) OVER (ORDER BY a.t), rank() OVER (ORDER BY a.t) FROM words a LEFT JOIN moments b ON a.id = b.id;
SELECT a.id, a.t FROM words a LEFT JOIN moments b ON a.id = b.id ORDER BY a.t;
-- Constants of the side without a match are NULL.
SELECT x.b FROM (SELECT bool_and(false) AS a, 'a' AS b FROM moments) x RIGHT JOIN truths t ON false;
SELECT x.b, t.id FROM (SELECT max(k) AS a, 2 AS b FROM bag) x RIGHT JOIN truths t ON x.a = t.id;
SELECT x.b, t.id FROM (SELECT k AS a, 2 AS b FROM full_set) x RIGHT JOIN truths t ON x.a = t.id;

-- # Constants in outer joins
-- A constant of the optional side is itself or NULL.

SELECT * FROM (SELECT 1, NOT EXISTS (SELECT 1 FROM teams t2 WHERE t2.lead = t1.lead) FROM teams t1) q ORDER BY 2 DESC, 1;
-- each join: LEFT JOIN | FULL JOIN
SELECT x.id, y.found FROM teams x {join} (SELECT lead, true AS found FROM teams WHERE id < 3) y ON x.id = y.lead
ORDER BY y.found NULLS FIRST, x.id;
-- each join: LEFT JOIN | RIGHT JOIN | FULL JOIN
-- each condition: b.owner IN (SELECT id FROM users WHERE id > 2) | a.lead NOT IN (SELECT id FROM users WHERE id > 2) | (SELECT true) | b.hours > (SELECT avg(hours) FROM tickets t WHERE t.team = b.team)
SELECT a.id, b.id FROM teams a {join} tickets b ON a.id = b.team AND {condition};
-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN
-- each condition: k > 2 | k IN (SELECT sack.k FROM sack) | NOT k BETWEEN SYMMETRIC 3 AND 2
SELECT k, full_set.v FROM bag {join} full_set USING (k) WHERE {condition};

-- # A total of no rows
SELECT 1 FROM (SELECT 'a' FROM teams GROUP BY CUBE (1)) t WHERE EXISTS (SELECT 1 FROM moments WHERE false);
SELECT 1 FROM (SELECT region, count(*) FROM sales GROUP BY ROLLUP (region)) t WHERE false;
-- A frame may end before it begins.
SELECT id, last_value(id) OVER w, count(*) OVER w FROM users WINDOW w AS (ORDER BY id ROWS BETWEEN 0 PRECEDING AND 1 PRECEDING);
-- A scalar sub-query without a row is NULL, also for the nodes above it.
SELECT x, x IS NULL FROM (SELECT (SELECT 1 WHERE k > 2) AS x FROM full_set UNION ALL SELECT (SELECT 2 WHERE false)) u;
SELECT id FROM numbers WHERE n < ALL (SELECT round(avg(k), 2) FROM full_set);
((SELECT k, '' AS s FROM bag ORDER BY s, k) UNION ALL (SELECT DISTINCT 1 AS id, '' AS s)) UNION (SELECT count(k), v FROM sack GROUP BY v);
SELECT k FROM full_set f WHERE (k, v || (SELECT f.v FROM sack ORDER BY 1 LIMIT 1)) NOT IN (SELECT id, 'aa' FROM users);
SELECT array_agg(id ORDER BY id * (SELECT -min(k) FROM full_set)) FROM numbers;
-- A key of one grouped side of a join does not determine the other keys of a grouping above it.
SELECT g.k FROM (SELECT a.k AS x, b.k, a.v FROM bag a CROSS JOIN (SELECT k FROM sack GROUP BY k) b GROUP BY 1, 2, 3) g GROUP BY g.x, g.k;
SELECT DISTINCT g.k FROM (SELECT b.k, a.k AS x FROM bag a CROSS JOIN (SELECT k FROM sack GROUP BY k) b GROUP BY 1, 2) g;
-- NULLS FIRST and NULLS LAST place an array, and not the NULL within it.
SELECT ARRAY[k] AS list FROM bag ORDER BY 1 NULLS FIRST;
SELECT k, rank() OVER (ORDER BY ARRAY[k] DESC NULLS LAST), (SELECT array_agg(k ORDER BY ARRAY[k] NULLS FIRST) FROM bag) FROM bag;
-- An aggregate keeps its name when it reads a column from two queries further out.
SELECT id, (SELECT (SELECT min(b.k + u.id) FROM bag b) AS least ORDER BY 1 LIMIT 1) FROM users u;
-- The first rows by an array include those with NULL in it, also when they come late.
SELECT ARRAY[nullif(i, 90000)] AS list FROM generate_series(1, 100000) g (i) ORDER BY 1 DESC LIMIT 2;
-- Workers get neither the FILTER of a window function nor its direction, so these stay on the coordinator.
SELECT id, count(*) FILTER (WHERE id > 2) OVER (PARTITION BY id % 2) FROM users;
SELECT id, lag(id) OVER (PARTITION BY id % 2 ORDER BY id), lag(id) OVER (PARTITION BY id % 2 ORDER BY id DESC) FROM users;
-- differs: PostgreSQL has no IGNORE NULLS.
-- rows: SELECT id, max(nullif(id, 3)) OVER (PARTITION BY id % 2 ORDER BY id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS before FROM users
SELECT id, lag(nullif(id, 3)) IGNORE NULLS OVER (PARTITION BY id % 2 ORDER BY id) AS before FROM users;
-- differs: PostgreSQL has no pipes. The alias of a pipe hides an outer table of its name.
-- rows: SELECT 2 AS x
SELECT (SELECT 2 AS x |> AS t |> SELECT t.x) AS x FROM (VALUES (1)) t (x);
-- The clauses after a query in brackets see its common tables.
WITH lim (x) AS (SELECT 0) SELECT * FROM ((WITH lim (x) AS (SELECT 1) SELECT 123 AS n) LIMIT (SELECT x FROM lim)) s;
SELECT id FROM users ORDER BY id OFFSET (1) ROWS FETCH FIRST (1 + 1) ROWS ONLY;
SELECT id / 2 AS half FROM users ORDER BY id / 2 FETCH NEXT (1 + 1) ROWS WITH TIES;
-- A sub-query is computed only for the rows that reach its branch.
SELECT coalesce(nullif(id, 2), (SELECT 10 / (c - id) FROM (VALUES (1)) r (c))) AS n FROM users;
SELECT 1 + CASE WHEN id <> 1 THEN CASE WHEN 6 / (id - 1) <> 6 THEN (SELECT 10 / (c - id) FROM (VALUES (2)) r (c)) END END AS n FROM users;
SELECT id FROM users WHERE id <> 1 AND CASE WHEN id <> 2 THEN EXISTS (SELECT 1 FROM (VALUES (1), (2)) r (c) WHERE 10 / (c - id) < 0) END;
-- Bits are a binary number, whose first of 32 is the sign.
SELECT B'0101'::int AS a, B'11111111111111111111111111111110'::int AS b, B'11111111111111111111111111111110'::bigint AS c, get_bit(B'0101', 1) AS d;
SELECT '{"NULL": 7}'::jsonb #>> '{NULL}' AS a, '{"NULL": 7}'::jsonb #>> '{"NULL"}' AS b;
SELECT round('4.5') AS a, nullif(16777217, 0::real) AS b, interval '3 days' / 16384 AS c, timestamp '2024-01-01' + NULL AS d;
-- A wide decimal with few places meets a narrow one with more.
SELECT round(id::text::numeric + 0, 1) AS n FROM users UNION SELECT 0.25;
