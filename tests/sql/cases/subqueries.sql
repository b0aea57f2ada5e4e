-- # EXISTS and IN
-- Correlated by equality, by order and by several columns, wherever a condition may stand.

-- each not:  | NOT
-- each condition: b.k = n.i | b.k < n.i | b.k = n.i AND b.v = 'a' | b.k = n.i OR b.v = 'd' | b.k = n.i AND b.k < n.id | b.k IS NULL | b.k + 1 = n.i | b.k <> n.i | n.i > 5 | b.k IS NOT DISTINCT FROM n.i
SELECT n.id FROM numbers n WHERE {not} EXISTS (SELECT 1 FROM bag b WHERE {condition});
-- each not:  | NOT
-- each where: b.k <> n.id | b.v = 'a' | b.k > n.s | b.k = n.b
SELECT n.id FROM numbers n WHERE n.i {not} IN (SELECT b.k FROM bag b WHERE {where});
-- A value that has the name of a column in the condition.
-- each value: b.v AS k | coalesce(b.v, 'c') AS k | CASE WHEN b.k > 2 THEN 'a' ELSE b.v END | upper(b.v) AS v | max(b.v) AS k
-- each condition: b.k = u.team | b.k <> u.team | b.v <> u.name
-- each test: u.name IN | u.name NOT IN | EXISTS | NOT EXISTS | 'a' >= ANY
SELECT u.id FROM users u WHERE {test} (SELECT {value} FROM bag b WHERE {condition});
SELECT u.id, (SELECT max(b.v) AS k FROM bag b WHERE b.k = u.team), (SELECT count(*) AS k FROM bag b WHERE b.k = u.team)
FROM users u;
-- each condition: EXISTS (SELECT 1 FROM bag WHERE k = n.i) | n.i IN (SELECT k FROM full_set) | n.i NOT IN (SELECT k FROM full_set) | n.i IN (SELECT k FROM bag) | n.i > (SELECT min(k) FROM bag)
-- each rest: OR n.id = 4 | AND n.id > 2 | IS NULL | = (n.id > 3) | IS NOT TRUE
SELECT n.id FROM numbers n WHERE ({condition}) {rest};
-- each condition: EXISTS (SELECT 1 FROM bag WHERE k = n.i) | n.i IN (SELECT k FROM full_set) | n.i NOT IN (SELECT k FROM bag)
SELECT n.id, {condition}, CASE WHEN {condition} THEN 1 ELSE 2 END FROM numbers n;
-- each condition: EXISTS (SELECT 1 FROM full_set WHERE k = b.k) | b.k IN (SELECT k FROM full_set) | b.k NOT IN (SELECT k FROM full_set)
SELECT b.k, count(*) FROM bag b GROUP BY b.k HAVING {condition};
-- each join: JOIN | LEFT JOIN
SELECT u.id, t.id FROM users u {join} teams t ON u.team = t.id AND EXISTS (SELECT 1 FROM bag WHERE k = u.id);
-- each join: JOIN | LEFT JOIN
SELECT u.id, t.id FROM users u {join} teams t ON u.team = t.id AND t.id IN (SELECT k FROM bag);
SELECT id FROM numbers WHERE i IN (SELECT k FROM bag EXCEPT SELECT k FROM full_set);
SELECT id FROM numbers WHERE i IN (SELECT max(k) FROM bag GROUP BY v);
SELECT id FROM numbers WHERE i IN (SELECT k FROM bag ORDER BY k LIMIT 2);
SELECT id FROM numbers WHERE i NOT IN (SELECT k FROM full_set WHERE k IN (SELECT k FROM sack));
SELECT id FROM numbers WHERE i IN (SELECT k FROM bag) AND b NOT IN (SELECT k FROM full_set);
SELECT id FROM numbers WHERE EXISTS (SELECT 1 FROM hollow) OR NOT EXISTS (SELECT k FROM hollow);
SELECT id FROM numbers WHERE EXISTS (SELECT count(*) FROM hollow WHERE k = i);
SELECT id FROM words WHERE t IN (SELECT u FROM words);
SELECT id FROM words WHERE t NOT IN (SELECT u FROM words WHERE u IS NOT NULL);

-- # Scalar sub-queries
-- A result without rows is NULL, and one with two rows is an error.

-- each value: max(k) | count(*) | sum(k) | count(*) + 1 | coalesce(max(k), 0) | min(v)
-- each condition: k = n.i | k = n.i AND v = 'a' | k < n.i
SELECT n.id, (SELECT {value} FROM bag WHERE {condition}) FROM numbers n;
SELECT id, (SELECT v FROM full_set WHERE k = i) FROM numbers;
SELECT id, (SELECT v FROM bag WHERE k = i) FROM numbers;
SELECT id FROM numbers WHERE i = (SELECT k FROM bag);
SELECT id FROM numbers WHERE i = (SELECT k FROM hollow);
SELECT id FROM numbers WHERE (SELECT k FROM hollow) IS NULL;
SELECT id, (SELECT max(k) FROM bag), (SELECT max(k) FROM hollow) FROM numbers;
SELECT id FROM numbers n WHERE i > (SELECT avg(i) FROM numbers m WHERE m.s = n.s);
SELECT id FROM numbers n WHERE (SELECT count(*) FROM bag WHERE k = n.i) = 0;
SELECT u.id FROM users u WHERE (SELECT count(*) FROM tickets t WHERE t.owner = u.id) > 4;
SELECT (SELECT 1), (SELECT NULL), (SELECT 1 WHERE false);
SELECT id, (SELECT u.name FROM users u WHERE u.id = n.id) || '!' FROM numbers n;
SELECT id FROM numbers ORDER BY (SELECT max(k) FROM bag WHERE k = i) NULLS FIRST, id;
SELECT * FROM numbers ORDER BY (SELECT count(*) FROM bag WHERE k < i) DESC, id LIMIT 5;
SELECT -id AS id FROM numbers ORDER BY (SELECT count(*) FROM bag WHERE k < numbers.id), id;
SELECT i, count(*) FROM numbers GROUP BY i ORDER BY (SELECT count(*) FROM bag WHERE k = i), i;
SELECT id FROM numbers ORDER BY EXISTS (SELECT 1 FROM bag WHERE k = i), i IN (SELECT k FROM bag), id;
SELECT sum((SELECT max(k) FROM full_set WHERE k = i)) FROM numbers;
SELECT i, (SELECT count(*) FROM bag WHERE k = i) FROM numbers GROUP BY i;
SELECT id FROM numbers WHERE b * -1 IN (SELECT k FROM bag WHERE k <> id);
SELECT x.c FROM (SELECT 1 AS c UNION ALL SELECT 2.5 UNION ALL SELECT 9) x WHERE EXISTS (SELECT 1 FROM bag WHERE k > x.c);
SELECT x.c, (SELECT count(*) FROM bag WHERE k < x.c) FROM (SELECT id AS c FROM numbers UNION SELECT b FROM numbers) x;
SELECT x.id FROM (SELECT id, CASE WHEN i > 1 THEN 1 ELSE 2.5 END AS c FROM numbers) x WHERE EXISTS (SELECT 1 FROM bag WHERE k > x.c);
SELECT x.id, y.k FROM (SELECT id, CASE WHEN i > 1 THEN 1 ELSE 2.5 END AS c FROM numbers) x, LATERAL (SELECT k FROM bag WHERE k > x.c ORDER BY k LIMIT 1) y;
SELECT x.i FROM (SELECT i FROM numbers ORDER BY i DESC LIMIT 3) x WHERE EXISTS (SELECT 1 FROM bag WHERE k < x.i);
SELECT id FROM numbers n WHERE i > (SELECT min(k) FROM bag) AND EXISTS (SELECT 1 FROM bag WHERE k < n.i);
WITH x AS (SELECT count(*) AS c FROM sales) SELECT (SELECT max(t.c) FROM x t WHERE t.c = n.i AND 1 - t.c < 0) FROM numbers n;
SELECT (SELECT max(t.c) FROM (SELECT max(id) AS c FROM sales GROUP BY region) t WHERE t.c = n.i AND 10 / t.c > 0) FROM numbers n;
SELECT n.id FROM numbers n WHERE EXISTS (SELECT 1 FROM sales s WHERE s.pieces <> 0 AND s.id = n.id AND 10 / s.pieces > 1);

-- # Several levels
-- A sub-query uses columns of a query that is further out than the next one.

SELECT o.id, (SELECT max(x.i) FROM numbers x WHERE x.id = (SELECT min(s.id) FROM sales s WHERE s.id >= o.id)) FROM numbers o;
SELECT o.id, (SELECT count(*) FROM users u WHERE EXISTS (SELECT 1 FROM tickets x WHERE x.owner = u.id AND x.team = o.id))
FROM teams o;
-- each not: | NOT
SELECT o.id FROM users o WHERE EXISTS (SELECT 1 FROM users x WHERE x.id < o.id
AND {not} EXISTS (SELECT 1 FROM users y WHERE y.id > x.id AND y.id < o.id));
SELECT o.id, (SELECT sum(x.hours) FROM tickets x WHERE x.team IN (SELECT m.id FROM teams m WHERE m.id <= o.id)) FROM users o;
SELECT o.id, (SELECT x.id + (SELECT o.id * 10) FROM users x WHERE x.id = 1) FROM users o;
SELECT o.id FROM users o WHERE o.id > ALL (SELECT x.id FROM users x WHERE x.id < (SELECT max(y.id) FROM users y
WHERE y.id <= o.id));
SELECT o.id, (SELECT (SELECT (SELECT o.id + x.id + y.id FROM users z WHERE z.id = 1) FROM users y WHERE y.id = 2)
FROM users x WHERE x.id = 3) FROM users o;
SELECT o.id, (SELECT x.name FROM users x WHERE x.id = (SELECT y.owner FROM tickets y WHERE y.owner = o.id
ORDER BY y.id LIMIT 1)) FROM users o;

-- # Lists of each row

SELECT w.id, x FROM words w, unnest(string_to_array(w.t, 'p')) x;
SELECT w.id, x.v FROM words w LEFT JOIN LATERAL unnest(string_to_array(w.t, 'p')) AS x (v) ON true;
SELECT w.id, (SELECT count(*) FROM unnest(string_to_array(w.t, 'p')) x WHERE x <> '') FROM words w;
SELECT w.id FROM words w WHERE 'le' IN (SELECT x FROM unnest(string_to_array(w.t, 'p')) x);
SELECT w.id FROM words w WHERE EXISTS (SELECT 1 FROM unnest(string_to_array(w.t, 'p')) x WHERE x = w.u);
SELECT w.id, x, y FROM words w, unnest(string_to_array(w.t, 'p')) x, unnest(string_to_array(w.u, 'p')) y;
SELECT n.id, g FROM numbers n, generate_series(1, n.s) g;
SELECT n.id, (SELECT sum(g) FROM generate_series(1, n.s) g WHERE g <> n.i) FROM numbers n;
SELECT w.id, x FROM words w, upper(w.u) x WHERE w.id < 8;

-- # WITH

WITH a AS (SELECT k, count(*) AS c FROM bag GROUP BY k) SELECT x.k, y.c FROM a x JOIN a y ON x.k = y.c;
WITH a (x, y) AS (SELECT k, v FROM bag), b AS (SELECT x FROM a WHERE y = 'a') SELECT * FROM b UNION ALL SELECT x FROM a;
WITH a AS (VALUES (1, 'x'), (2, NULL)) SELECT * FROM a;
WITH a AS MATERIALIZED (SELECT k FROM bag) SELECT count(*) FROM a;
SELECT * FROM (WITH a AS (SELECT 1 AS one) SELECT * FROM a) x;
WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5) SELECT * FROM n;
WITH RECURSIVE n (i) AS (SELECT 1 UNION SELECT (i + 1) % 4 FROM n) SELECT * FROM n;
WITH RECURSIVE up (id, team, depth) AS (SELECT id, team, 0 FROM users WHERE id = 5 UNION ALL
SELECT u.id, u.team, up.depth + 1 FROM users u JOIN up ON u.id = up.team WHERE up.depth < 4) SELECT * FROM up;

-- # VALUES

VALUES (1, 'a'), (2, NULL);
SELECT * FROM (VALUES (1, 'a'), (2, NULL), (NULL, 'c')) AS v (x, y) WHERE x IS NOT NULL;
SELECT x FROM (VALUES (1), (2.5), (NULL)) v (x);
SELECT x + 1 FROM (VALUES (1), (2.5e0)) v (x);
VALUES (1), (2) ORDER BY 1 DESC LIMIT 1;
SELECT n.id, v.y FROM numbers n JOIN (VALUES (1, 'one'), (7, 'seven')) v (x, y) ON n.i = v.x;

-- # CASE

SELECT id, CASE i WHEN 7 THEN 'seven' WHEN NULL THEN 'null' ELSE 'other' END FROM numbers;
SELECT id, CASE WHEN i > 5 THEN i WHEN d > 0 THEN d END, CASE WHEN i > 5 THEN n ELSE i END FROM numbers;
SELECT id, CASE WHEN i > 5 THEN 1 WHEN i > 2 THEN 2.5 ELSE NULL END FROM numbers;
SELECT id, CASE WHEN false THEN 1 / 0 ELSE 0 END FROM numbers;
SELECT CASE WHEN true THEN 'a' END, CASE WHEN NULL THEN 'a' END, CASE 1 WHEN 1.0 THEN 'same' END;

-- # Common tables that are named several times
WITH t AS (SELECT owner, team, sum(hours) AS h FROM tickets GROUP BY 1, 2)
SELECT a.owner, a.h, b.h FROM t a JOIN t b ON a.owner = b.owner WHERE a.team = 1 AND b.team = 2;
-- each other: true | team IS NULL | owner = 2 | team = 2 AND h > 3 | false
WITH t AS (SELECT owner, team, sum(hours) AS h FROM tickets GROUP BY 1, 2)
SELECT owner FROM t WHERE team = 1 UNION ALL SELECT team FROM t WHERE {other};
-- each kind: LEFT | RIGHT | FULL
WITH t AS (SELECT u.name, count(*) AS n FROM users u JOIN tickets k ON k.owner = u.id GROUP BY 1)
SELECT a.name, b.n FROM t a {kind} JOIN t b ON a.name = b.name AND a.n > 4 AND b.name <> 'ann';
WITH t AS (SELECT owner, count(*) AS n FROM tickets GROUP BY 1)
SELECT (SELECT count(*) FROM t), (SELECT max(n) FROM t WHERE owner > 2), owner FROM t WHERE n > (SELECT avg(n) FROM t);
WITH t AS (SELECT owner, count(*) AS n FROM tickets GROUP BY 1)
SELECT id, (SELECT n FROM t WHERE owner = u.id) FROM users u WHERE EXISTS (SELECT 1 FROM t WHERE t.owner = u.team);
WITH t AS (SELECT owner, team, count(*) AS n FROM tickets GROUP BY 1, 2),
    s AS (SELECT owner, max(n) AS m FROM t GROUP BY 1)
SELECT t.owner, t.team, b.m FROM t JOIN s a ON a.owner = t.owner AND a.m = t.n JOIN s b ON b.owner = t.team;
WITH t AS (SELECT id, rank() OVER (PARTITION BY team ORDER BY id) AS r FROM tickets)
SELECT a.id, b.r FROM t a JOIN t b ON a.r = b.r WHERE a.id = 9 AND b.id > 9 ORDER BY b.id LIMIT 2;
WITH t(a, b) AS (SELECT team, count(*) FROM tickets WHERE id < 0 GROUP BY 1) SELECT count(*) FROM t x, t y;
WITH t AS (SELECT DISTINCT team FROM tickets ORDER BY team LIMIT 2)
SELECT * FROM t WHERE team = 2 UNION ALL SELECT * FROM t WHERE team > 0;
WITH RECURSIVE t AS (SELECT owner, count(*) AS n FROM tickets GROUP BY 1),
    r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r JOIN t ON t.owner = r.i)
SELECT i, a.n, b.n FROM r JOIN t a ON a.owner = i JOIN t b ON b.owner = i;

-- # Random values
-- Each outer row gets random values of its own, also if other rows are equal to it.

-- each pick: SELECT i FROM generate_series(1, 50) s (i) WHERE i % 2 = k ORDER BY random() LIMIT 1 | SELECT max(random()) FROM (VALUES (0), (1)) s (i) WHERE i = k | SELECT random() FROM (VALUES (2)) s (i) WHERE i > k
SELECT count(a), count(DISTINCT a) > 2, count(DISTINCT b) > 2 FROM (SELECT ({pick}) a, ({pick}) b FROM (SELECT n % 2 FROM generate_series(1, 60) g (n)) o (k)) t;
SELECT count(*), count(DISTINCT r) FROM (VALUES (1), (1), (NULL), (NULL)) o (k), LATERAL (SELECT random() r FROM (VALUES (1), (2)) s (i) WHERE i IS DISTINCT FROM k) l;
