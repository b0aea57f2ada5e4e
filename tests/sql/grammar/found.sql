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
SELECT id FROM pg.b p WHERE EXISTS (SELECT * FROM parquet.c, d r WHERE r.id = p.id)
SELECT id FROM pg.b p WHERE k IN (SELECT c.id FROM parquet.c, d r WHERE r.id = p.id)
SELECT id, (SELECT count(*) FROM parquet.c, d r WHERE r.id = p.id AND c.id = p.k) FROM pg.b p
SELECT (SELECT sum(CASE WHEN id IS NOT NULL THEN 0.5 END) AS n FROM (SELECT DISTINCT * FROM parquet.b q WHERE 1 = b.id) a) FROM parquet.b
SELECT * FROM (SELECT 'a' AS s, count(*) FROM pg.a, parquet.b HAVING count(*) >= 0) q WHERE s > 'b'
SELECT s FROM parquet.a WHERE id NOT IN (id, 1) AND id IN (id, 4)
SELECT id FROM parquet.a WHERE k NOT IN (1, 2) OR k NOT IN (3, 4)
SELECT id FROM pg.a WHERE k IN (1, 2, 3, 4) AND k NOT IN (2, 5, 6, NULL)
SELECT id, (k = 1 OR k = 2) AND (k = 3 OR k = 4), k IN (1, 2) AND k = ANY ('{3,4}'::int[]) AS f FROM pg.a
SELECT a.id FROM pg.a JOIN parquet.b ON a.id = b.id AND 'b' = a.s WHERE a.s = 'b'
SELECT a.id FROM pg.a JOIN parquet.b ON a.id = b.id AND 'a' < a.s WHERE a.s >= 'a'
SELECT id FROM (SELECT id, s, 'a' AS u FROM pg.a WHERE s = 'a') q WHERE u = s
SELECT id FROM (SELECT id, s, 'a' AS u FROM pg.a) q WHERE s >= 'a' AND u < s
SELECT id FROM (SELECT id, s, 'a' AS u FROM pg.a) q WHERE s = 'a' AND s = u
SELECT 1 FROM parquet.a LEFT JOIN (SELECT o.k AS id FROM views.vb o OFFSET 1) p ON 1 = p.id
SELECT s FROM (SELECT s FROM pg.a ORDER BY 1 OFFSET 2) a ORDER BY s DESC
SELECT s FROM (SELECT s FROM pg.a, parquet.b ORDER BY a.id, b.id LIMIT 7 OFFSET 9) a ORDER BY s DESC
SELECT s FROM (SELECT s FROM pg.a, parquet.b ORDER BY a.id, b.id OFFSET 9) a ORDER BY s LIMIT 3
SELECT s FROM (SELECT s FROM pg.a, parquet.b ORDER BY s OFFSET 11) a ORDER BY s LIMIT 3
SELECT s FROM (SELECT s, b.id FROM pg.a, parquet.b ORDER BY s LIMIT 12 OFFSET 12) a ORDER BY s, id LIMIT 3
SELECT n, id, rank() OVER (PARTITION BY n ORDER BY id DESC) FROM (SELECT n, max(c.id) OVER (PARTITION BY n ORDER BY c.k DESC RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) AS id FROM pg.c, pg.b) s
SELECT count(k) OVER (ORDER BY k ROWS 1 PRECEDING) AS x FROM pg.b ORDER BY x
SELECT (SELECT greatest(0.5, 1.50) AS m EXCEPT SELECT 1.50) AS n, (SELECT greatest(1, 2) FROM pg.e) IS NULL AS f
SELECT (SELECT b.k FROM (VALUES (1)) q (id) LEFT JOIN (VALUES (1)) b (k) ON true WHERE k >= 2) AS k
SELECT (CASE WHEN id > 2 THEN 0 ELSE n END)::numeric AS n, (CASE WHEN id > 2 THEN 0 ELSE n END)::int AS id, k # k AS k FROM pg.b
SELECT DISTINCT ON ((s, s) <= ANY (SELECT 'a', s)) s FROM d ORDER BY (s, s) <= ANY (SELECT 'a', s), 1
SELECT extract(day FROM ((SELECT t) INTERSECT (SELECT t)))::int AS id FROM pg.c
SELECT max(k) AS x FROM (SELECT a.* FROM views.vc a) b NATURAL JOIN parquet.b a GROUP BY k ORDER BY k, x LIMIT 1
SELECT row_number() OVER (ORDER BY k, y), max('B') OVER (ORDER BY y, coalesce(1, k)) AS u FROM (VALUES (2, 3)) b (y, k) GROUP BY GROUPING SETS (ROLLUP (y), (k))
SELECT * FROM (SELECT * FROM parquet.b ORDER BY n, k, id LIMIT 3 OFFSET 1) a
SELECT rank() OVER (ORDER BY id) FROM (SELECT id FROM parquet.a LIMIT 3 OFFSET 1) a
WITH RECURSIVE h (y, id) AS (SELECT 1, (id + 1)::int FROM (VALUES (4)) c (id) UNION SELECT y + 1, 1::int FROM h WHERE y < 3) SELECT id FROM h
SELECT g, var_pop(DISTINCT x)::text AS s, count(DISTINCT y) FROM (VALUES (1, 'inf'::float8, 1), (2, 1, 1), (2, 4, 1)) v (g, x, y) GROUP BY g
-- An equation has the same column on both sides.
SELECT ntile(4) OVER (ORDER BY k) FROM pg.b WHERE k % 2 = k
SELECT b.s FROM (SELECT DISTINCT ON (a.s) a.s, 1 AS id FROM parquet.a ORDER BY a.s, id, s) b WHERE 1 - id = id ORDER BY s, id
-- Two keys of a window are the same outer column.
SELECT k FROM pg.h p WHERE r >= (SELECT p.r WHERE 1 = p.k ORDER BY r LIMIT 1)
-- Both zeros are one key.
SELECT k, r FROM pg.h ORDER BY r, k
SELECT k, rank() OVER (ORDER BY r), count(*) OVER (PARTITION BY r) FROM parquet.h
SELECT mode() WITHIN GROUP (ORDER BY r) FROM parquet.h
-- A NaN is among the first groups.
SELECT DISTINCT r FROM pg.h ORDER BY r LIMIT 3
SELECT DISTINCT r FROM parquet.h GROUP BY CUBE (k, r) ORDER BY r DESC LIMIT 3
-- The value before IN has a sub-query that reads the outermost query.
SELECT (SELECT count(*) FROM d WHERE id + (SELECT c.id FROM parquet.c WHERE c.id >= b.k ORDER BY 1 LIMIT 1) NOT IN (SELECT a.id FROM parquet.a WHERE a.s <= d.s)) FROM pg.b
-- A row in HAVING has a computed key.
SELECT count(*) FROM pg.b GROUP BY k + 1 HAVING (k + 1, 'a') IN (SELECT id, s FROM pg.a)
SELECT id FROM pg.b FULL JOIN d USING (id) GROUP BY id HAVING (id, 1) NOT IN (SELECT 1, 1)
-- Constants are the keys of grouping sets.
SELECT x, y FROM (SELECT 1 AS x, 5 AS y) q GROUP BY CUBE (y, x) ORDER BY x, y
-- A sub-query returns the double by which its rows are numbered.
SELECT r FROM parquet.h WHERE (r, 1) IN (SELECT h.r, k FROM views.va LIMIT 7)
SELECT r FROM pg.h GROUP BY 1 HAVING -(-r) NOT IN (SELECT r)
-- An edge sorts by a selected value that it computes from a sub-query.
SELECT b.r, a.r AS p, CASE WHEN a.r >= ALL (SELECT r FROM parquet.h) THEN a.r ELSE b.r END AS r2 FROM parquet.h b CROSS JOIN parquet.h a ORDER BY r, r2, p LIMIT 2
SELECT p.id % 2 AS id FROM d p FULL JOIN parquet.a USING (id) GROUP BY p.id ORDER BY id OFFSET 1 LIMIT 1
SELECT max('') OVER (ORDER BY b.f) AS u FROM pg.h p, d b WHERE (p.r, r) IN (SELECT r, r AS p)
SELECT 1 FROM (SELECT sum(id) - 2 AS id FROM (SELECT count(*) AS id FROM pg.a) x) a JOIN pg.c USING (id) GROUP BY DISTINCT ROLLUP (id, a.id), ROLLUP (id)
SELECT c.id, p.id FROM parquet.b c CROSS JOIN pg.b p JOIN parquet.a x ON x.id = c.id AND p.id - c.id = x.k
SELECT c.id, p.id FROM parquet.b c CROSS JOIN parquet.b p JOIN parquet.a x ON x.id = c.id AND p.id - c.id = x.k
SELECT id, k::bigint IN (CASE WHEN id > 2 THEN 1 ELSE id END, 7, 8, 9) FROM pg.b
SELECT id FROM parquet.b WHERE k::bigint IN (CASE WHEN id > 2 THEN 1 ELSE id END, 7, 8, 9)
SELECT k IN ((SELECT min(id) FROM pg.a), 7), k NOT IN (((SELECT 1)) + 1), (k, id) IN (((SELECT 1), 2), (2, 3)), k IN ((SELECT 1) UNION SELECT 2) FROM pg.b
SELECT id FROM parquet.b WHERE id % 2 IN ((SELECT min(id) FROM parquet.a), 2)
SELECT c.t, CASE WHEN id % 2 >= 1 THEN c.t ELSE c.t END AS z FROM parquet.e c JOIN views.vb USING (id) ORDER BY t, z, s LIMIT 2
(WITH o AS (SELECT k FROM (VALUES (1)) q(k) GROUP BY k ORDER BY k) SELECT k, k::text AS s FROM o LIMIT 1) EXCEPT ALL SELECT 1, 'a'
SELECT t FROM parquet.c WHERE k IN (SELECT 1 FROM parquet.b WHERE c.id >= (SELECT max(q.id) FROM parquet.b q WHERE q.k = b.id) OR k = 2)
SELECT s FROM pg.a WHERE length(s) IN (SELECT DISTINCT id::bigint AS id FROM parquet.b) AND id + id <> 4
(SELECT 0 AS id, (SELECT 1 AS id ORDER BY 1 DESC OFFSET 1) AS k) UNION ALL VALUES (NULL::int, 3), (3, 1)
SELECT count(*) BETWEEN 4500 AND 5500 FROM generate_series(1, 10000) g(x) WHERE random() < 0.5 AND x + x > 0
SELECT k FROM parquet.h WHERE r = 0 AND r = '-0'
SELECT k FROM pg.h WHERE r >= 0 AND r > '-0'::float8
SELECT a.k, b.k FROM pg.h a JOIN parquet.h b USING (r) WHERE a.r = 0 AND b.r = -(0::float8)
SELECT regr_avgx(k, r), regr_avgy(r, k) FILTER (WHERE k > 2) FROM parquet.h WHERE k > 1
SELECT x IS NULL, x IS NOT NULL, y IS NULL, y IS NOT NULL FROM (SELECT ROW(id, k) AS x, b AS y FROM pg.b) s
SELECT to_jsonb(x)::text FROM (SELECT ROW(CASE WHEN id > 1 THEN 1 ELSE 2.5 END > 2, round(n / 3, 4), id::bigint * 3000000000, to_jsonb(k)) AS x FROM pg.b) s
SELECT (to_jsonb(x) ->> 'f1')::numeric, round((to_jsonb(x) ->> 'f2')::numeric, 12) FROM (SELECT ROW(CASE WHEN id > 1 THEN 1 ELSE 2.5 END, n / 3, to_jsonb(k)) AS x FROM pg.b) s
SELECT count(coalesce(CASE WHEN random() < 0.5 THEN 1 END, 2)) FROM generate_series(1, 1000) g(x)
SELECT array_agg(n) FROM (SELECT row_number() OVER () AS n FROM (SELECT 2::float8 AS p, 0 * r AS q FROM parquet.h ORDER BY p, q) o LIMIT 3) o
SELECT (x - 3) / 2, -(x % 2) FROM (SELECT rank() OVER (ORDER BY id) AS x, rank() OVER () AS y FROM pg.a) s
SELECT x / 2 FROM (SELECT rank() OVER (ORDER BY id) AS x FROM pg.a UNION ALL SELECT id FROM pg.a) s
SELECT x / 2 FROM (SELECT id AS x FROM pg.a UNION ALL SELECT coalesce(rank() OVER (ORDER BY id), id) FROM pg.a) s
SELECT x / 2 FROM (SELECT cardinality(ARRAY[id]) AS x FROM pg.a UNION ALL SELECT id FROM pg.a) s
SELECT row_to_json(t) ->> 'id', to_jsonb(t.*) ->> 'renamed', (t).renamed, (t.*).renamed FROM pg.a t (renamed)
SELECT renamed FROM (SELECT (t).* FROM pg.a t (renamed)) s
WITH c AS (SELECT id FROM pg.a) SELECT row_to_json(t)::text FROM c t (renamed)
SELECT id FROM parquet.a WHERE s || '\b' ~ 'a\\b'
SELECT id FROM pg.a WHERE s || 'b' !~ 'a\\b'
SELECT id, s ~ '.*', s !~ '.*', s ~* '(?c)b' FROM parquet.a
SELECT array_agg(id ORDER BY ROW(k, id)), array_agg(id ORDER BY ROW(k, id) DESC), array_agg(k ORDER BY b) FROM parquet.b
SELECT string_agg('of ' || x, ' ' ORDER BY x NULLS FIRST) FROM (SELECT CASE WHEN id > 1 THEN ROW(k, s) END AS x FROM pg.a) s
SELECT array_agg(DISTINCT ROW(k, id) ORDER BY ROW(k, id))::text FROM parquet.b
SELECT id, greatest(ROW(k, 1), ROW(id, 2))::text, least(ROW(k, 1), ROW(id, 2))::text FROM pg.b
SELECT x::text FROM (SELECT 0.1::real UNION ALL SELECT 2.5) s (x)
SELECT x::text FROM (VALUES (2.5), (0.1::real)) s (x)
SELECT id, ARRAY[n] = '{1.504}', (ARRAY[id] || n)[2], array_position(ARRAY[id, k], n) FROM parquet.b
SELECT array_append(ARRAY[n], id), array_prepend(n, CASE WHEN k > 1 THEN ARRAY[id] END), round((ARRAY[1] || x)[2], 12) FROM (SELECT *, n / 3 AS x FROM pg.b) s
SELECT x::text FROM (SELECT ROW(p.*) FROM (SELECT id, k FROM pg.a) p UNION SELECT ROW(q.*) FROM (SELECT k, id FROM pg.c) q) s (x)
SELECT sum(g) / 2, sum(g) / count(*), 100 / sum(g), sum(-g) / 2 / 2, sum(g * g) / 4, (sum(g) + 2) / max(g) FROM generate_series(1, 10) g
SELECT sum(g)::numeric / 2, sum(g) / 2.0, sum(g::bigint) / 2, sum(g + 5000000000) / 2, sum(g) / power(2, 1), sum(g) / round(2), sum(g) / 2::numeric, sum(g) / sign(2) / 2, sum(g) / 2. FROM generate_series(1, 10) g
SELECT (SELECT sum(g) / 2 FROM generate_series(1::bigint, 10) g), (SELECT sum(g) FROM generate_series(1, 10::int) g) / 2
SELECT id, sum(g) / 2, sum(n) / 2 FROM parquet.a, generate_series(1, id) WITH ORDINALITY s (g, n) GROUP BY id
SELECT total / 2, sum(total) OVER () / 2 FROM (SELECT sum(g) AS total FROM generate_series(1, 10) g GROUP BY g % 3) s
SELECT g, sum(g) OVER (ORDER BY g) / g, (sum(g) OVER () / 2)::text FROM generate_series(1, 5) g
SELECT g % 3 FROM generate_series(1, 10) g GROUP BY ROLLUP (1) HAVING sum(g) / 2 IN (7, 27) ORDER BY sum(g) / 2
SELECT sum(x) / 2 FROM (SELECT generate_series(1, 2) UNION ALL SELECT 4) s (x) UNION ALL SELECT 1
SELECT sum(x) / 2 FROM (SELECT generate_series(1, 2) UNION ALL SELECT 4::bigint) s (x)
SELECT h, l.x FROM (SELECT sum(g) / 2 AS h FROM generate_series(1, 2) g) s, LATERAL (SELECT id + h AS x FROM pg.a WHERE id > h) l
WITH RECURSIVE t (n, m) AS (SELECT 1, 1::bigint UNION ALL SELECT n + 1, m + 1 FROM t WHERE n < 10) SELECT sum(n) / 2, sum(m) / 2 FROM t
WITH RECURSIVE t (n) AS (VALUES (1) UNION SELECT n + 1 FROM t WHERE n < 10) SELECT sum(n) / count(*) FROM t
SELECT sum(date '2020-01-01' + id - date '2019-12-30') / 7, sum(id) / 7, sum(coalesce(abs(date '2020-01-01' + k - date '2021-01-01'), 0)) / count(*) FROM pg.a
SELECT k, sum(CASE WHEN id > 1 THEN date '2020-01-01' + id - date '2019-12-30' ELSE 0 END) / 7 FROM parquet.a GROUP BY k
SELECT sum(mod(id, 2)) / 7, sum(1 << id) / 7, sum(~id) / 7, sum(width_bucket(id, 0, 9, 3)) / 7, sum(num_nulls(k)) / 7, sum(gcd(id, 4)) / 7, sum(cardinality(ARRAY[id])) / 7 FROM parquet.a
SELECT sum(r) / 7, sum(l) / 7, sum(c) / 7 FROM (SELECT rank() OVER (ORDER BY id) AS r, lag(1) OVER () AS l, count(*) OVER () AS c FROM pg.a) s
SELECT date '2020-01-01' + (sum(g) / 2)::int, sum(g) / nullif(count(*), 0), round(100 * sum(g) / 7, 2) FROM generate_series(1, 10) g
SELECT (1.5 + '0.000000000001')::text, (1.5 * '1000')::text, 1.0 / '8', ('1e3' - 0.5)::text
SELECT id, n * '1.000000000001' > n, n + '100000000000' FROM parquet.b
SELECT jsonb '[1]' @? '$[10000000000000000]', jsonb '[1, "2"]' @? '-$[*]', jsonb '[1, "2"]' @? 'strict -$[*]', jsonb_path_exists('[1, "a"]', '$.abs()'), jsonb '{"a": [1, "b"]}' @@ 'exists($.a.abs())'
SELECT jsonb_path_query_array('[{"a": 1}, {}, {"a": 2}]', 'strict $[*].a', silent => true)::text, jsonb_path_query_first('[{"a": 1}, {}]', 'strict $[*].a', silent => true)::text
SELECT pg_typeof(sum(nullif(id, 0)) / 2)::text, sum(nullif(id, 2::bigint)) / 2 FROM pg.a
SELECT 123456789::float::text, (1 / 3::float(53))::text, 0.1::float(25)::text, 0.123456789::float(24)::text, ARRAY[123456789]::float[]::text
SELECT id, (SELECT count(*) * 0 FROM parquet.b WHERE b.id = a.id) AS x, (SELECT count(*) IS NULL FROM pg.b WHERE b.id = a.id) AS y, (SELECT max(k) > 0 OR true FROM pg.b WHERE b.id = a.id) AS z FROM pg.a
SELECT id, (SELECT (count(*) * 0.0)::int FROM parquet.b WHERE b.id = a.id) AS x, (SELECT power(count(*), 0) FROM pg.b WHERE b.id = a.id) AS y, (SELECT coalesce(sum(k), 0) * 0 FROM pg.b WHERE b.id = a.id) AS z, (SELECT count(*) % 1 FROM pg.b WHERE b.id = a.id) AS w FROM pg.a
SELECT round(id) / 2, round(id, 1) / 2, round(count(*), 2) / 2, trunc(id, 2)::text FROM pg.a GROUP BY id
SELECT ceil(0.1)::text, ceil(9.5)::text, floor(-0.5)::text, trunc(2.56, 1)::text, round(2.5, 3)::text, round(99.5, -2)::text, ceil(99.5::numeric(4, 2))
SELECT max(ceil(n))::text, sum(floor(n))::text FROM parquet.b WHERE floor(n) <> 1.5
SELECT sqrt(2::real)::text, ln(2::real)::text, nullif(0.1::real, 0.0)::text, nullif(date '2020-01-31', timestamp '2000-01-01')::text
SELECT 16777217 IN (SELECT 16777216::real), 16777216::real IN (SELECT 16777217), date '9999-12-31' IN (SELECT timestamp '2020-01-01')
SELECT ARRAY[1.4, 2.5, NULL]::int[]::text, ARRAY[[1.6::float8]]::int[]::text, ARRAY[2, 3]::int[][]::text
SELECT ARRAY[timestamp '2020-01-31 12:00', NULL]::text[]::text, ARRAY[[interval '1 day']]::text[]::text, ARRAY[true]::text[]::text, ARRAY['a'::bytea]::text[]::text
SELECT array_to_string(array_agg(t ORDER BY t), ',', '?'), array_to_string(ARRAY[true], ','), array_to_string(ARRAY[1::float8], ',') FROM parquet.c
SELECT (t.*) AS ignored FROM (VALUES (1, 2)) t (a, b)
SELECT ('foo'::bytea || '\x00')::text, quote_literal(true), trim(LEADING FROM 'xax', 'x'), trim(TRAILING 'xax', 'x'), trim(LEADING concat('x', 'y') FROM 'xax')
SELECT sum(id) OVER (PARTITION BY EXISTS (SELECT 1 FROM pg.b WHERE k > 1)), count(*) OVER (ORDER BY (SELECT max(k) FROM pg.b WHERE b.id = a.id)) FROM pg.a
SELECT generate_series(timestamp '2020-01-01', timestamp '2020-06-01', interval '3 months -3 days')
SELECT CASE WHEN id > 1 THEN 1 ELSE 0.5 END FROM pg.a UNION SELECT 2.5
SELECT (date '2024-02-29' - interval '36 hours' - date '2024-03-31')::text, substr('abc', 2::smallint), repeat('a', cardinality(ARRAY[1, 2]) % 3)
SELECT id, (CASE WHEN k = 1 THEN l END || 7)::text, array_prepend(0, nullif(l, l))::text, lpad(s, -1, s) FROM (SELECT id, k, s, array_agg(id) AS l FROM parquet.a GROUP BY 1, 2, 3) q
SELECT array_to_json(array_agg(q ORDER BY id))::text FROM (SELECT id, coalesce((SELECT json_agg(k ORDER BY k) FROM pg.b WHERE b.id = a.id), '[]') AS items FROM pg.a) q
SELECT json_build_array(coalesce(d, '[]'))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array((SELECT json_agg(id ORDER BY id) FROM pg.b))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array(coalesce((SELECT json_agg(id ORDER BY id) FROM pg.b WHERE b.k = s.id), '[]'))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array(CASE WHEN id > 1 THEN d ELSE '1' END)::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array(lag(d) OVER (ORDER BY id))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array(d::text)::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array((ARRAY[d])[1])::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array((SELECT x FROM (SELECT d x UNION ALL SELECT NULL) u WHERE x IS NOT NULL))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array((SELECT (array_agg(to_json(id) ORDER BY id))[1] FROM pg.b))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array(ROW(coalesce(d, '1')))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array(ARRAY[coalesce(d, '1')])::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array((SELECT json_agg(CASE WHEN id > 1 THEN to_json(id) END ORDER BY id) FROM pg.b))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array((SELECT to_json(q) FROM (SELECT coalesce(d, '1') y) q))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array((SELECT json_object_agg('k', coalesce(to_json(id), '1')) FROM pg.a WHERE id = 1))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT json_build_array(unnest(ARRAY[d]))::text FROM (SELECT id, json_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT jsonb_build_array(coalesce(d, '[]'))::text FROM (SELECT id, jsonb_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT jsonb_build_array(coalesce((SELECT jsonb_agg(id ORDER BY id) FROM pg.b WHERE b.k = s.id), '[]'))::text FROM (SELECT id, jsonb_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT jsonb_build_array(CASE WHEN id > 1 THEN d END)::text FROM (SELECT id, jsonb_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT jsonb_build_array(ROW(coalesce(d, '1')))::text FROM (SELECT id, jsonb_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT jsonb_build_array((SELECT jsonb_agg(CASE WHEN id > 1 THEN to_jsonb(id) END ORDER BY id) FROM pg.b))::text FROM (SELECT id, jsonb_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT jsonb_build_array((SELECT to_jsonb(q) FROM (SELECT coalesce(d, '1') y) q))::text FROM (SELECT id, jsonb_build_array(id) AS d FROM pg.a) s WHERE id = 2
SELECT substr('a2c', '3'), substring('a2c', '2'), left('abc', '2'), split_part('a,b', ',', '2'), age('2024-02-29 13:00+05', timestamptz '2024-02-29 13:00Z')::text
SELECT avg(round(100.0 * id / 3)), avg(k::numeric(38, 0)), (avg(k::numeric(38, 2)) * 2)::int FROM parquet.a
SELECT k, avg(id::numeric(38, 0)), avg(sum(id::numeric(38, 0))) OVER (ORDER BY k ROWS 1 PRECEDING) FROM pg.a GROUP BY k
SELECT array_to_json(coalesce(array_agg(row_to_json(v)), '{}'))::text, to_json(coalesce(array_agg(to_jsonb(a)), '{}'))::text FROM (VALUES (1)) v (a)
SELECT to_json(x)::text FROM (SELECT ARRAY['[1]'::json] AS x UNION ALL SELECT NULL) s
SELECT to_json(array_remove(array_agg(to_jsonb(k) ORDER BY id), NULL))::text FROM pg.a
WITH RECURSIVE r (n, v) AS (SELECT 0, '' UNION ALL SELECT n + 1, CASE WHEN n = 0 THEN 'a' ELSE n::text END FROM r WHERE n < 2) SELECT v FROM r
SELECT CASE WHEN json_typeof(j) = 'array' THEN (SELECT count(*) FROM json_array_elements(j)) END FROM (VALUES ('[1]'::json), ('{}')) v (j)
SELECT count(CASE t WHEN 'null' THEN NULL ELSE 1 IN (SELECT unnest(string_to_array(t, ',')::int[])) END) FROM (VALUES ('1,2'), ('null')) v (t)
SELECT id, CASE WHEN k = 1 THEN -1 WHEN 4 / (k - 1) > 2 THEN (SELECT max(b.id / (a.k - 1)) FROM pg.b) ELSE (SELECT count(*) FROM pg.b WHERE b.id < a.id) END FROM parquet.a
SELECT a.id, CASE WHEN 10 / (a.id - 4) < 0 THEN (SELECT count(*) FROM pg.c WHERE c.id < a.id) END FROM parquet.a JOIN pg.b USING (id)
SELECT sum(x) / 2, extract(epoch FROM date '2024-01-01')::text FROM (SELECT ntile(2) OVER (ORDER BY id) AS x FROM pg.a) s
SELECT pg_typeof(CASE WHEN true THEN 0 ELSE stddev(id) END)::text, pg_typeof(CASE WHEN true THEN 0 ELSE max(id::real) END)::text FROM pg.a
SELECT '{"\\x6869", a, NULL}'::bytea[]::text[]::text, length(('{"\\x6869"}'::bytea[])[1]), cardinality('{}'::bytea[])
SELECT timestamp '2000-01-01' NOT IN (SELECT d FROM (VALUES (date '9999-12-31')) v(d)), timestamp '9999-12-31' IN (SELECT date '9999-12-31'), timestamp '2000-01-01' <> ALL (SELECT date '0001-01-01'), timestamptz '2000-01-01 00:00+00' < ANY (SELECT date '9999-12-31')
SELECT t FROM (VALUES (timestamp '9999-12-31'), (timestamp '9999-12-31 01:00'), (NULL)) a(t) WHERE t IN (SELECT d FROM (VALUES (date '9999-12-31'), (date '1000-01-01')) v(d) WHERE d <= a.t)
SELECT CASE t WHEN date '9999-12-31' THEN 1 WHEN date '2020-01-01' THEN 2 END FROM (VALUES (timestamp '9999-12-31'), (timestamp '2020-01-01'), (timestamp '2020-01-01 01:00')) a(t)
SELECT id, k IN (SELECT b.k FROM pg.b WHERE random() < 2), k <> ALL (SELECT c.k FROM parquet.c WHERE c.id < a.id AND random() < 2), 1 NOT IN (SELECT k FROM parquet.b WHERE b.id = a.id AND random() < 2) FROM pg.a
SELECT id, (nullif(id, 2), k) NOT IN (SELECT nullif(b.id, 3), b.k FROM pg.b), (k, nullif(id, 1)) < ANY (SELECT c.k, nullif(c.id, 2) FROM parquet.c), (id, NULL::int) IN (SELECT b.id, b.k FROM parquet.b WHERE b.k <> a.k) FROM pg.a
