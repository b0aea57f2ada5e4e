-- # Set operations
-- With ALL, duplicates count. NULL equals NULL here.

-- each op: UNION | UNION ALL | INTERSECT | INTERSECT ALL | EXCEPT | EXCEPT ALL
-- each other: sack | full_set | hollow | bag
SELECT k, v FROM bag {op} SELECT k, v FROM {other};
-- each op: UNION | INTERSECT ALL | EXCEPT ALL
SELECT k FROM hollow {op} SELECT k FROM bag;
-- each op: UNION | UNION ALL | INTERSECT | INTERSECT ALL | EXCEPT | EXCEPT ALL
SELECT i FROM numbers {op} SELECT d FROM numbers;
-- each op: UNION | INTERSECT | EXCEPT
SELECT n FROM numbers {op} SELECT i FROM numbers;
-- INTERSECT binds tighter than UNION and EXCEPT.
SELECT k FROM bag UNION SELECT k FROM full_set INTERSECT SELECT k FROM sack;
SELECT k FROM bag UNION ALL SELECT k FROM full_set EXCEPT SELECT k FROM sack;
SELECT k FROM bag EXCEPT (SELECT k FROM full_set EXCEPT SELECT k FROM sack);
(SELECT k FROM bag ORDER BY k LIMIT 2) UNION ALL (SELECT k FROM full_set ORDER BY k DESC LIMIT 1);
SELECT k FROM bag UNION SELECT k FROM sack ORDER BY k DESC NULLS LAST LIMIT 3;
SELECT 1 AS x UNION ALL SELECT 2.5 UNION ALL SELECT NULL ORDER BY x;
SELECT NULL UNION SELECT 1;
SELECT 'a' UNION ALL SELECT v FROM bag;
SELECT k, count(*) FROM (SELECT k FROM bag UNION ALL SELECT k FROM sack) x GROUP BY k;
SELECT x.k FROM (SELECT k FROM bag EXCEPT ALL SELECT k FROM full_set) x WHERE x.k > 1;
SELECT day FROM moments UNION SELECT seen FROM moments;
SELECT p FROM truths INTERSECT ALL SELECT q FROM truths;

-- # DISTINCT

SELECT DISTINCT k FROM bag;
SELECT DISTINCT k, v FROM bag ORDER BY v, k;
SELECT DISTINCT n, d FROM numbers;
SELECT DISTINCT i % 2 FROM numbers;
SELECT count(DISTINCT k), count(DISTINCT v), count(DISTINCT (k, v)) FROM bag;
SELECT DISTINCT ON (region) region, id, amount FROM sales ORDER BY region, amount DESC NULLS LAST, id;
SELECT DISTINCT ON (region, product) id FROM sales ORDER BY region, product, id DESC;
SELECT DISTINCT NULL, 1 FROM bag;
SELECT DISTINCT k FROM bag LIMIT 0;
SELECT ALL k FROM bag;

-- # Sorting
-- NULL sorts as the largest value, unless NULLS FIRST or NULLS LAST is given.

-- each order: i, id | i DESC, id | i NULLS FIRST, id | i DESC NULLS LAST, id | 2 DESC, 1 | i + b, id | -i, id | abs(i) DESC, id DESC | n, d, id | i IS NULL, i, id | CASE WHEN i > 3 THEN 0 ELSE 1 END, id | 1 DESC | i % 2, id | coalesce(i, 4), id
SELECT id, i FROM numbers ORDER BY {order};
SELECT id AS i, i AS x FROM numbers ORDER BY i;
SELECT i AS x, id FROM numbers ORDER BY x, id;
SELECT id FROM numbers ORDER BY n DESC, id;
SELECT region, sum(amount) AS s FROM sales GROUP BY region ORDER BY s DESC, region;
SELECT region, sum(amount) AS s FROM sales GROUP BY region ORDER BY sum(pieces), region;
SELECT id, day FROM moments ORDER BY day DESC, id;
SELECT id, p, q FROM truths ORDER BY p DESC, q, id;
SELECT x.id FROM (SELECT id, i FROM numbers ORDER BY i LIMIT 3) x;
-- each limit: LIMIT 3 | LIMIT 3 OFFSET 2 | OFFSET 9 | LIMIT 0 | LIMIT NULL | LIMIT ALL | OFFSET 100 | FETCH FIRST ROW ONLY | OFFSET 1 ROW FETCH NEXT 2 ROWS ONLY | LIMIT 1 + 1 | FETCH FIRST 2 ROWS WITH TIES | OFFSET 1 LIMIT 2
SELECT id FROM numbers ORDER BY id {limit};
-- each rows: FIRST 2 ROWS | FIRST ROW | NEXT 1 + 1 ROWS | FIRST 0 ROWS | FIRST 99 ROWS
SELECT i FROM numbers ORDER BY i DESC NULLS LAST FETCH {rows} WITH TIES;
-- each statement: SELECT s FROM numbers ORDER BY s DESC | SELECT k FROM bag ORDER BY 1 NULLS FIRST | SELECT v AS x FROM bag ORDER BY x | SELECT -i AS i FROM numbers ORDER BY i | SELECT count(*) AS c FROM sales GROUP BY region ORDER BY c DESC | SELECT k, rank() OVER (ORDER BY k) FROM bag ORDER BY abs(k) | SELECT DISTINCT k FROM bag ORDER BY k | SELECT k FROM bag UNION ALL SELECT i FROM numbers ORDER BY k
{statement} FETCH FIRST 3 ROWS WITH TIES;
-- each rows: OFFSET 1 ROW FETCH NEXT 3 ROWS | OFFSET 3 ROWS FETCH NEXT ROW | OFFSET 99 FETCH FIRST ROW
SELECT x.k FROM (SELECT k FROM bag ORDER BY k {rows} WITH TIES) x WHERE k > 0;
SELECT id FROM numbers ORDER BY id LIMIT -1;
(SELECT * FROM (SELECT DISTINCT n, s FROM numbers) x) UNION (SELECT d, s FROM numbers WHERE false);
SELECT * FROM (SELECT DISTINCT n, s FROM numbers) x UNION ALL SELECT d, s FROM numbers WHERE s = 7;
SELECT * FROM (SELECT 1 AS a, false AS b FROM numbers UNION ALL SELECT id, true FROM moments) x ORDER BY b, a LIMIT 1;
SELECT a, b FROM (SELECT i AS a, 2 AS b FROM numbers UNION ALL SELECT id, 1 FROM moments) x ORDER BY b, a NULLS FIRST;
SELECT b, max(a), count(*) FROM (SELECT i AS a, 'x' AS b FROM numbers UNION ALL SELECT id, 'y' FROM moments) x GROUP BY b ORDER BY b DESC LIMIT 1;
SELECT a, rank() OVER (ORDER BY b, a) FROM (SELECT i AS a, 2 AS b FROM numbers UNION ALL SELECT id, 1 FROM moments) x;
SELECT count(*) FROM (SELECT id FROM numbers LIMIT 5) x;
SELECT n.id, x.k FROM numbers n JOIN (SELECT k FROM bag ORDER BY k NULLS FIRST LIMIT 4) x ON n.i = x.k;
