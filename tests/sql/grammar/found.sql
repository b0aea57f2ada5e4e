-- Statements over the grammar's tables that once had a fault. Each run compares them, one on each line.
SELECT 1, ARRAY(SELECT r.y FROM pg.b LEFT JOIN parquet.b r(y, x, n) ON b.k = r.x AND (y = a.k) WHERE (r.x = a.k) ORDER BY least(r.n, b.n), 1 DESC NULLS LAST) AS l FROM pg.a WHERE (2 <= (SELECT DISTINCT ON (id) k AS id FROM (pg.c q LEFT JOIN pg.a USING (k)) p WHERE (s <= a.s) ORDER BY id, id LIMIT 1))
SELECT 1 FROM parquet.a c LEFT JOIN unnest(ARRAY[id, 2]) WITH ORDINALITY q(k, x) ON (1 < (SELECT q.x))
SELECT * FROM pg.a b JOIN LATERAL (SELECT DISTINCT id) a ON ((k, k) IN (SELECT 1, c.k FROM pg.c))
SELECT array_agg(coalesce(id, 1) ORDER BY id, coalesce(id, 1)) FROM (SELECT 1 AS id FROM pg.a c) p
SELECT c.s AS s FROM parquet.b q JOIN parquet.a c ON (EXISTS (SELECT DISTINCT (SELECT length(s) AS id FROM parquet.a ORDER BY 1 LIMIT 1) AS x FROM parquet.c WHERE (s < s)))
SELECT 0 AS id FROM parquet.c q HAVING (EXISTS (SELECT DISTINCT ON (max(q.t)) t AS t FROM parquet.c ORDER BY max(q.t), 1))
SELECT CASE WHEN (k IN (WITH RECURSIVE i(y, id) AS (SELECT 1, k::int FROM pg.a b UNION ALL SELECT i.y + 1, 1::int FROM i WHERE i.y < 3) SELECT 1 FROM i p)) THEN 1 ELSE 1 END AS id FROM pg.c GROUP BY CASE WHEN (k IN (WITH RECURSIVE i(y, id) AS (SELECT 1, k::int FROM pg.a b UNION ALL SELECT i.y + 1, 1::int FROM i WHERE i.y < 3) SELECT 1 FROM i p)) THEN 1 ELSE 1 END
SELECT array_agg(DISTINCT (WITH RECURSIVE i(y, id) AS (SELECT 1, 1::int FROM parquet.e p UNION ALL SELECT i.y + 1, y::int FROM i WHERE i.y < 3) SELECT y AS id FROM i b) ORDER BY (WITH RECURSIVE i(y, id) AS (SELECT 1, 1::int FROM parquet.e p UNION ALL SELECT i.y + 1, y::int FROM i WHERE i.y < 3) SELECT y AS id FROM i b))
SELECT p.id, 1 AS y FROM parquet.e a LEFT JOIN generate_series(1, id % 4) p(id) ON ((SELECT a.id AS id FROM (WITH RECURSIVE i(y, id) AS (SELECT 1, 1::int FROM parquet.a UNION ALL SELECT i.y + 1, y::int FROM i WHERE i.y < 3) SELECT y AS id, y AS k, true AS f FROM i b ORDER BY 2, 1, 3) o LIMIT 1) >= 1) ORDER BY t, y, id
SELECT count(*) FILTER (WHERE f) OVER (PARTITION BY f ORDER BY f) AS id FROM d p
SELECT min(n) FILTER (WHERE false) OVER (PARTITION BY p.id ORDER BY n) AS n FROM pg.b p
SELECT p.* FROM pg.b q JOIN LATERAL (SELECT 1 AS k FROM pg.b WHERE ((1, CASE WHEN (q.k = q.k) THEN b.id ELSE b.id END) NOT IN (SELECT 1 AS k, 1 AS y))) p USING (k)
SELECT k FROM pg.a WHERE (WITH i AS (SELECT id, 1 AS k), h AS (SELECT DISTINCT ON (1) 1 AS x FROM i q ORDER BY 1, k, x, id) SELECT 1 AS id FROM h c) >= 1
SELECT (SELECT max(p.id + (SELECT q.id FROM pg.c q WHERE q.k > a.id ORDER BY 1 LIMIT 1)) FROM pg.b p) FROM pg.a
SELECT a.id, b.id FROM pg.a LEFT JOIN parquet.b ON b.id = (SELECT max(c.id) FROM pg.c WHERE c.k = a.k)
SELECT id, lag(id) OVER (PARTITION BY k ORDER BY id), lag(id) OVER (PARTITION BY k ORDER BY id DESC) FROM parquet.a
SELECT id, nth_value(id, 2) OVER (PARTITION BY k ORDER BY id), nth_value(id, 2) OVER (PARTITION BY k ORDER BY id DESC) FROM pg.a
SELECT count(*) FROM (SELECT random() AS r FROM parquet.a) s WHERE r <> r
SELECT k, stddev(id::float8), var_pop(id::float8) FROM parquet.b GROUP BY k
