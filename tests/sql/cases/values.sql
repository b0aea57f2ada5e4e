-- # Arrays, rows and casts
-- NULL is the greatest value within an array or a row, and the length or precision of a type holds for its elements.

-- each op: < | <= | > | >=
SELECT a {op} b FROM (VALUES (ARRAY[NULL::int], ARRAY[1]), (ARRAY[1, 2], ARRAY[1, NULL]), (ARRAY[1], ARRAY[1]), (NULL, ARRAY[1])) v (a, b);
SELECT ARRAY[NULL::int] BETWEEN ARRAY[1] AND ARRAY[NULL::int, 1], ARRAY[2] NOT BETWEEN ARRAY[1] AND ARRAY[NULL::int];
SELECT greatest(ARRAY[NULL::int], ARRAY[1]), least(ARRAY[NULL::int], ARRAY[1]);
SELECT ARRAY[NULL::int] > ALL (SELECT ARRAY[1]), ARRAY[1] < ANY (SELECT ARRAY[NULL::int]);
SELECT a, b, rank() OVER (ORDER BY (a, b)) FROM (VALUES (1, 2), (1, NULL), (0, 3)) v (a, b);
SELECT '{abcdef}'::varchar(3)[], '{abcdef}'::varchar(3) ARRAY, '{a, b}'::character varying ARRAY;
SELECT x::varchar(2)[] FROM (VALUES (ARRAY['äbc', NULL]), (NULL)) v (x);
SELECT ARRAY[timestamp '2024-01-01 10:00:00.7']::timestamp(0)[], '{10:00:00.7}'::time(0)[];
SELECT ARRAY[1, 'NaN']::float8[], '{"Jan 2 2024", NULL}'::date[], '{@ 1 hour}'::interval[] = ARRAY[interval '60 min'], '{}'::date[];
SELECT array_fill(7, ARRAY[2, 3]), concat(VARIADIC '{}'::int[]);
SELECT 155::numeric(3, -1), (-155)::numeric(3, -1), 154.9::numeric(3, -1), 155::float8::numeric(3, -1);
SELECT 15500::numeric(3, -1);

-- # Reals and variances
-- A `real` is compared as a double, except with a list of constants or as the element of an array.

SELECT x IN (0.1, 0.2), x IN (0.1), x IN (0, 0.1), x = 0.1 FROM (VALUES (0.1::real)) v (x);
SELECT x = ANY (l) FROM (VALUES (0.1, ARRAY[0.1::real])) v (x, l);
-- each made: -x | x - x | x * 0 | x / x | x::real - x::real | ('-' || x)::float8 | sum(x) OVER () - x
SELECT {made} < 0, {made} = 'NaN'::float8 FROM (VALUES ('NaN'::float8), ('inf'), (1)) v (x);
SELECT g, min(x), max(x) FROM (VALUES (1, 'NaN'::float8), (1, 1), (2, 1), (2, 'NaN'), (3, 'NaN'), (4, 'inf'), (5, '-inf')) v (g, x) GROUP BY g;
SELECT i, rank() OVER (ORDER BY round(x)), count(*) OVER (PARTITION BY round(x)) FROM (VALUES (1, 0.1::float8), (2, -0.1), (3, 0.2)) v (i, x) ORDER BY round(x), i;
-- each test: x IN (0, 1, 2, 3, y) | x = ANY (ARRAY[y, 1]) | x <> ALL (ARRAY[y]) | x < ANY (ARRAY[y]) | nullif(x, y) IS NULL | CASE x WHEN y THEN 1 END | CASE x WHEN 0 THEN 1 WHEN 1 THEN 2 END | x IS DISTINCT FROM y | ARRAY[x] = ARRAY[y] | ARRAY[x] < ARRAY[y] | x IN (SELECT y) | x IN (-y, 1) | x * 2 IN (y, 1) | x = ANY ('{0,1,2,3,4}') | array_position(ARRAY[y], x) | ARRAY[x] @> ARRAY[y] | x = 0 OR x = 1 OR x = 2 OR x = 3 OR x = 4 | x IN (1 - 1, 1, 2, 3, 4) | x NOT IN (SELECT 0::float8)
SELECT {test} FROM (VALUES ('-0'::float8, 0::float8), (0, '-0'), ('NaN', 'NaN')) v (x, y);
SELECT x - x, count(*) FROM (VALUES ('NaN'::float8), ('inf'), (1)) v (x) GROUP BY 1 ORDER BY 1;
SELECT sum(x) > 0, avg(x) > 0, 'inf'::float8 - 'inf'::float8 > 0 FROM (VALUES ('inf'::float8), ('-inf')) v (x);
SELECT 16777217 = 16777216::real, 16777216 = 16777216::real;
SELECT array_position(ARRAY[0.1::real], 0.1), array_remove(ARRAY[0.1::real, 2::real], 2)::text;
SELECT var_pop(x) = 2.5, var_pop(x::float8) = 2.5 FROM (VALUES (100000003), (100000004), (100000006), (100000007)) v (x);
SELECT g, variance(x), stddev_pop(x) FILTER (WHERE x > 1), var_samp(DISTINCT x) FROM (VALUES (1, 1::float8), (1, 4), (1, 4), (2, 'inf'), (3, NULL)) v (g, x) GROUP BY g;
-- each large: 9007199254740992 | -9000000000000000000 | 1e25::numeric(30, 2) | 123456789012345678.25::numeric
SELECT g, var_pop(x) = 1.25, stddev_samp(x) FILTER (WHERE i < 4) = 1, var_pop(DISTINCT x) = 1.25, count(DISTINCT i) FROM (SELECT i % 1 AS g, i, {large} + i AS x FROM generate_series(1, 4) s (i)) v GROUP BY g;
SELECT round(variance(i % 10000), 8) = 8333541.58853971, round(var_pop(i + 1000000000000000000), 6) = 133333333.25 FROM generate_series(0, 39999) s (i);
SELECT g, round(variance(i % 10000), 8) = 8333541.58853971 FROM generate_series(0, 39999) s (i), (VALUES (1), (2)) v (g) GROUP BY g;
SELECT var_pop(DISTINCT x), stddev_pop(DISTINCT y), var_pop(DISTINCT z), var_samp(DISTINCT y) FROM (VALUES ('NaN'::float8, 2::float8, NULL::float8)) v (x, y, z);
-- Large numbers are written with the fewest digits that lie strictly nearer to them than to their neighbours.
SELECT (sqrt(i::float8) * ('1e' || 13 + i % 12)::float8)::text, (sqrt(i::float8) * ('1e' || 4 + i % 7)::float8)::real::text FROM generate_series(1, 3000) s (i);
SELECT (i || 'e' || e)::float8::text, (-i || 'e' || e - 14)::real::text FROM generate_series(1, 99) s (i), generate_series(20, 24) t (e);
SELECT (2::float8 ^ i)::text, (2::float8 ^ i)::real::text FROM generate_series(-120, 120) s (i);
-- each statistic: corr | covar_pop | covar_samp | regr_r2 | regr_slope | regr_sxy | regr_sxx | regr_syy
SELECT g, {statistic}(x, y), {statistic}(y, x) FROM (VALUES (1, 1e9::float8, 1), (1, 1e9 + 1, 3), (1, 1e9 + 5, 5), (2, 'NaN', 1), (2, 1, 2), (3, 1, 1), (3, 1, 2), (4, 1, 1), (5, NULL, 1)) v (g, x, y) GROUP BY g;
SELECT corr(x, y) OVER (ORDER BY x ROWS 2 PRECEDING) FROM (VALUES (1, 1), (2, 3), (4, 4), (5, NULL), (7, 0)) v (x, y);
SELECT round(log(1.000016, 8.452010e18), 7), round(ln(1.0000000001) * 1e10, 12);
-- each frame: 'inf' PRECEDING AND 'inf' FOLLOWING | 'inf' PRECEDING AND 'inf' PRECEDING | 'inf' FOLLOWING AND 'inf' FOLLOWING | 1 PRECEDING AND CURRENT ROW
SELECT i, sum(i) OVER (ORDER BY x RANGE BETWEEN {frame}), sum(i) OVER (ORDER BY x DESC RANGE BETWEEN {frame}) FROM (VALUES (1, '-inf'::float8), (2, '-0'), (4, 1), (8, 'inf'), (16, 'NaN'), (32, NULL)) v (i, x);

-- # Conditions that protect a value
-- A FILTER protects the argument of its aggregate, and the WHERE of a sub-query the conditions on its columns.

SELECT g, sum(10 / x) FILTER (WHERE x <> 0) FROM (VALUES (1, 0), (1, 2)) v (g, x) GROUP BY g;
SELECT sum(10 / x) FILTER (WHERE x <> 0) OVER () FROM (VALUES (0), (2)) v (x);
SELECT * FROM (SELECT x::int AS n FROM (VALUES ('1'), ('*')) v (x) WHERE x <> '*') s WHERE n > 0;
SELECT * FROM (SELECT x::date AS d FROM (VALUES (1, '2024-01-02'), (2, '*')) v (k, x) WHERE k = 1) s WHERE d > '2024-01-01';
SELECT * FROM (SELECT 10 / x AS n FROM (VALUES (0), (2)) v (x) WHERE x <> 0) s WHERE n > 0;

-- # Rarer syntax
-- Each of these is read as PostgreSQL reads it.

SELECT 5|4#1, 6#3&1, 1 | 2 & 4, 1 | 1 << 2, 1 + 1 & 3, 4 & 1 + 3;
SELECT interval - 1 AS a, interval + 1 AS b FROM (VALUES (5)) t (interval);
SELECT (t.*) FROM (VALUES (1, 2)) t (a, b);
SELECT s.x, s.id FROM (SELECT (SELECT * FROM (VALUES (1)) t (x)), ((SELECT 1 AS id) INTERSECT SELECT 1)::text) s;
SELECT DISTINCT ((SELECT 2) EXCEPT (SELECT 1)) AS id;
SELECT x, x NOT IN ((SELECT 1 UNION SELECT 3)), x = ANY ((VALUES (1))) FROM (VALUES (1), (2)) t (x) WHERE x IN (VALUES (1), (2));
SELECT count(*) FROM (SELECT UNION ALL SELECT) s;
WITH t AS (SELECT 2 AS x) SELECT a.x IS DISTINCT FROM b.x * 2, substring('abcdef' FROM a.x * 2) FROM t * a JOIN t * b ON true;
SELECT ä, "ö" FROM (SELECT 1 AS U&"\00e4", unistr('\d83d\de00\\') AS U&"!00f6" UESCAPE '!') s;
SELECT '1' SIMILAR TO '\d', 'd' SIMILAR TO '\d', 'a' SIMILAR TO NULL, 'a' SIMILAR TO 'a' ESCAPE NULL, substring('a' SIMILAR '%' ESCAPE NULL);
SELECT t::bytea FROM (VALUES ('\x41 42'), ('plain'), (NULL)) v (t);
SELECT t::bytea FROM (VALUES ('\x4 1')) v (t);
SELECT t::bytea FROM (VALUES ('\x+4')) v (t);
SELECT '\xc3a4'::bytea LIKE '__'::bytea, '\xff'::bytea NOT LIKE '_'::bytea, decode(E'aG\nk=', 'base64');
SELECT make_date(day => 3, month => 2, year => 2024), jsonb_set_lax('{"a": 1}', '{a}', NULL, null_value_treatment => 'delete_key');
SELECT make_interval(1, years => 2);
SELECT lag(x, NULL::int) OVER (ORDER BY x), lead(x, 0 + 1) OVER (ORDER BY x), ntile(NULL) OVER () FROM (VALUES (1), (2)) v (x);
SELECT string_agg(x, d ORDER BY x), string_agg(x::bytea, '\xff' ORDER BY x) FROM (VALUES ('a', ','), (NULL, '-'), ('b', ';'), ('c', NULL)) v (x, d);
SELECT json_agg(v ORDER BY x)::text, json_agg(ARRAY[x] ORDER BY x)::text FROM (VALUES (1), (2)) v (x);
SELECT count(DISTINCT (SELECT random() + x)) FROM (VALUES (1), (1), (1)) v (x);
SELECT format_type('INT[]'::regtype, NULL), format_type('varchar(3)'::regtype, NULL), format_type('timestamp(3) with time zone'::regtype, 3), to_regclass('PG_CLASS') IS NULL;
SELECT pg_table_size('pg_class', 1);
