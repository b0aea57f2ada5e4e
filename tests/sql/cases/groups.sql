-- # Aggregates
-- Over all rows, over no rows, with DISTINCT, FILTER and ORDER BY.

-- each f: count(*) | count(i) | sum(i) | avg(i) | min(i) | max(i) | sum(d) | avg(d) | sum(n) | avg(n) | min(n) | sum(b) | avg(b) | sum(DISTINCT i) | avg(DISTINCT i) | count(DISTINCT i) | sum(i) FILTER (WHERE i > 2) | count(*) FILTER (WHERE i IS NULL) | stddev(i) | stddev_pop(i) | stddev_samp(n) | variance(d) | var_pop(i) | var_samp(i) | corr(i, b) | covar_pop(i, b) | covar_samp(i, b) | regr_slope(i, b) | regr_count(i, b) | regr_r2(i, b) | array_agg(i ORDER BY id) | array_agg(DISTINCT i ORDER BY i) | string_agg(i::text, ',' ORDER BY id) | string_agg(DISTINCT i::text, ',' ORDER BY i::text) | bit_and(i) | bit_or(i) | bit_xor(i) | bool_and(i > 0) | bool_or(i > 0) | min(i + b) | sum(i * b) | sum(i) + count(*) | max(d) - min(d) | percentile_cont(0.5) WITHIN GROUP (ORDER BY i) | percentile_disc(0.5) WITHIN GROUP (ORDER BY i) | mode() WITHIN GROUP (ORDER BY i)
-- each where: true | false
SELECT {f} FROM numbers WHERE {where} AND id < 100;
-- each f: sum(i) | avg(n) | count(DISTINCT b) | min(d) | sum(i) FILTER (WHERE i > 2) | array_agg(b ORDER BY id) | string_agg(id::text, '' ORDER BY id DESC) | stddev(i)
SELECT s, {f} FROM numbers GROUP BY s;
SELECT min(t), max(t), string_agg(t, '|' ORDER BY t, id), count(DISTINCT lower(t)) FROM words;
SELECT min(day), max(day), min(seen), max(later), count(DISTINCT day) FROM moments;
SELECT count(*), count(k), sum(k), min(k), array_agg(k), string_agg(v, ',') FROM hollow;
SELECT k, count(*) FROM hollow GROUP BY k;
SELECT 1 FROM hollow HAVING count(*) = 0;
SELECT sum(DISTINCT n), count(DISTINCT n), sum(n) FROM numbers;
SELECT avg(i), avg(s), avg(b), avg(d) FROM numbers WHERE id IN (1, 2, 3, 10);
SELECT string_agg(v, ', ' ORDER BY v DESC) FROM bag;
SELECT string_agg(v, k::text ORDER BY k) FROM full_set;
SELECT array_agg(v ORDER BY v NULLS FIRST) FROM bag;
-- rows: SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY i) FROM numbers
-- differs: PostgreSQL has no such function.
SELECT median(i) FROM numbers;
-- rows: SELECT 'a'
-- differs: PostgreSQL has this since version 16.
SELECT any_value(v) FROM full_set WHERE k = 1;

-- # GROUP BY
-- NULLs are one group.

SELECT region, product, count(*), sum(amount) FROM sales GROUP BY region, product;
SELECT region, count(*) FROM sales GROUP BY 1 HAVING count(*) > 2;
SELECT region AS r, sum(pieces) FROM sales GROUP BY r HAVING sum(pieces) > 5 OR sum(pieces) IS NULL;
SELECT i % 3 AS r, count(*) FROM numbers GROUP BY i % 3 ORDER BY r;
SELECT i + 1, sum(b) FROM numbers GROUP BY i HAVING i > 2;
SELECT extract(month FROM day) AS m, sum(amount) FROM sales GROUP BY m;
SELECT count(*) FROM sales GROUP BY region;
SELECT d, count(*) FROM (SELECT 0.0::double precision AS d UNION ALL SELECT -0.0::double precision) x GROUP BY d;
SELECT id, region FROM sales GROUP BY id, region;
-- only: pg
SELECT id, region FROM sales GROUP BY id;
SELECT region, id FROM sales GROUP BY region;
SELECT sum(count(*)) OVER () FROM sales GROUP BY region;
SELECT u.name, count(t.id), sum(t.hours) FROM users u LEFT JOIN tickets t ON t.owner = u.id GROUP BY u.id, u.name;
SELECT sum(amount) FROM sales HAVING sum(amount) > 1000;
SELECT k FROM bag GROUP BY k HAVING count(*) = (SELECT max(c) FROM (SELECT count(*) AS c FROM bag GROUP BY k) x);

-- # ROLLUP, CUBE and GROUPING SETS

-- each sets: ROLLUP (region, product) | CUBE (region, product) | GROUPING SETS ((region), (product), ()) | GROUPING SETS ((region, product), (region), (region)) | ROLLUP (product, region)
SELECT region, product, count(*), sum(amount) FROM sales GROUP BY {sets};
-- each sets: ROLLUP (region, product) | CUBE (region, product) | GROUPING SETS ((region), (product), ())
SELECT region, product, grouping(region), grouping(product), grouping(region, product), sum(pieces) FROM sales
GROUP BY {sets} ORDER BY 3, 4, 1, 2;
-- each f: avg(i) | avg(b) | avg(n) | avg(d) | sum(b) | sum(d) | count(i) FILTER (WHERE i > 2) | min(n) | bool_or(i > 0)
-- each where: id < 100 | false
SELECT id % 3, s, {f} FROM numbers WHERE {where} GROUP BY ROLLUP (id % 3, s);
SELECT region, product, sum(pieces) FROM sales GROUP BY region, ROLLUP (product);
SELECT region, product, sum(pieces) FROM sales GROUP BY ROLLUP (region), CUBE (product);
SELECT region, sum(pieces) FROM sales GROUP BY ROLLUP (region) HAVING grouping(region) = 1;
SELECT region, count(*) FROM hollow, sales GROUP BY ROLLUP (region);
SELECT count(*) FROM hollow GROUP BY ();
SELECT k, count(*) FROM hollow GROUP BY GROUPING SETS ((k), ());
SELECT region, coalesce(product, 'all'), sum(pieces) FROM sales GROUP BY ROLLUP (region, product) ORDER BY 1, 2, 3;
SELECT region, count(DISTINCT product) FROM sales GROUP BY CUBE (region);
SELECT min('a') FILTER (WHERE false) FROM (SELECT min(1.00) AS c FROM users WHERE false) x WHERE 10 <= c;
SELECT cardinality(ARRAY[1, 2, 3]) / 2, array_length(ARRAY[1, 2, 3], 1) - 5, array_position(ARRAY[1, 2, 3], 3) / 2;
SELECT count(DISTINCT region), sum(pieces) FROM sales HAVING sum(pieces) > 0;
SELECT count(DISTINCT region), sum(pieces) FROM sales HAVING sum(pieces) < 0;
SELECT 1 FROM (SELECT count(DISTINCT region) FROM sales HAVING sum(pieces) > 0) x;
SELECT 1 FROM (SELECT count(DISTINCT region) FROM sales HAVING sum(1) > 0) x;
SELECT count(DISTINCT region) FROM sales HAVING sum(1) > 0;
SELECT count(DISTINCT region), sum(1) FROM sales;
SELECT product, count(DISTINCT region), sum(pieces) + 1 FROM sales GROUP BY product HAVING sum(pieces) > 1;
SELECT product, count(DISTINCT region) FROM sales GROUP BY product HAVING sum(id) > 1;
SELECT max(region) FILTER (WHERE replace(region, 'a', 'b') = 'x') FROM sales;
SELECT max('a') FILTER (WHERE replace(region, 'a', 'b') = 'x') FROM sales;
SELECT max(replace(region, 'a', 'b')) FROM sales;
SELECT product, max(region) FILTER (WHERE replace(region, 'a', 'b') = 'x') AS c FROM sales GROUP BY product;
SELECT product, max(region) FILTER (WHERE replace(region, 'a', 'b') = 'x') FROM sales s LEFT JOIN teams t ON t.id = s.id GROUP BY product;
SELECT max('a') FILTER (WHERE replace(region, 'a', 'b') = 'x') AS c FROM sales s LEFT JOIN teams t ON false;
SELECT max(region) FILTER (WHERE replace(region, 'a', 'b') = 'x') AS c FROM sales s RIGHT JOIN teams t ON false;
SELECT max(region) FILTER (WHERE replace(region, 'a', 'b') = 'x') AS c FROM sales s WHERE false;
SELECT max(name) FILTER (WHERE replace(name, 'a', 'b') = 'x') AS c FROM sales s RIGHT JOIN teams t ON false;
SELECT max('a') FILTER (WHERE 'a' = replace(CAST(s.id AS text), 'p', 'q')) AS c1 FROM teams t RIGHT JOIN sales s ON false;
SELECT max(region) FILTER (WHERE 'a' = replace(CAST(s.id AS text), 'p', 'q')) AS c1 FROM sales s;
SELECT region, max(region || id::text), max(id::text) OVER () FROM sales GROUP BY region, id;
SELECT DISTINCT ON (region) count(DISTINCT product), sum(amount), avg(amount) FROM sales GROUP BY region HAVING avg(amount) > 0;
SELECT count(DISTINCT product), sum(DISTINCT pieces) FROM sales HAVING sum(DISTINCT pieces) > 1;
SELECT sum(DISTINCT pieces), min(pieces), max(amount) FROM sales HAVING sum(DISTINCT pieces) > 1 AND max(amount) > 0;
SELECT sum(x.c) / 2 FROM (SELECT count(DISTINCT region) AS c, sum(pieces) AS s FROM sales GROUP BY product) x WHERE x.s / 2 > 0;

-- # Sums that share their argument

SELECT sum(s + 1), sum(s + 2), sum(7 + s), sum(i::bigint + 1), sum(i::bigint + 2), avg(s + 1), avg(s + 2) FROM numbers;
SELECT id % 3, sum(s + 1) / 2, sum(s + 2), sum(s + 3) FILTER (WHERE i > 0) FROM numbers GROUP BY ROLLUP (id % 3);
-- each where: true | s IS NULL | id < 0
SELECT sum(s + 1), sum(s - 2), sum(s + 3), max(s), sum(s) FROM numbers WHERE {where};
SELECT id % 3, sum(i::bigint + 1), sum(i::bigint - 2), sum(i::bigint + 3) FROM numbers GROUP BY 1;
SELECT sum(i + 1), sum(i + 2) FROM extremes;
-- A constant key divides no group, but without rows there is no group.
-- each where: true | id < 0
SELECT 1, 2::bigint + 1 AS three, NULL::text, id % 3, count(*), grouping(2::bigint) FROM numbers WHERE {where} GROUP BY 1, 2::bigint, 3, 4 HAVING 2::bigint > 1 ORDER BY 1, 4;
-- each where: true | id < 0
SELECT 1, 2::bigint, count(*) FROM numbers WHERE {where} GROUP BY 1, 2;
SELECT 2::bigint, id % 3, count(*) FROM numbers GROUP BY ROLLUP (2::bigint, id % 3);
