-- Enums
SELECT id FROM e WHERE p >= 'medium' -- sends "p" >= 'medium'
SELECT id, p FROM e ORDER BY p
SELECT max(p), min(p), array_agg(DISTINCT p ORDER BY p DESC), mode() WITHIN GROUP (ORDER BY p) FROM e
SELECT max(p), min(c), count(DISTINCT c) FROM nothing
SELECT count(*) FROM film WHERE rating <= 'PG' -- sends count(
SELECT rating FROM film WHERE rating BETWEEN 'PG'::"Rating" AND 'R'::public."Rating" -- sends <= 'R'
SELECT rating FROM film WHERE rating NOT IN ('G', 'PG', 'R', 'PG-13') -- sends NOT IN
SELECT p, count(*) FROM v GROUP BY p ORDER BY 1 -- sends GROUP BY
SELECT DISTINCT p FROM v ORDER BY p DESC
SELECT id, p FROM e ORDER BY p::text
SELECT max(p), max(p::text), string_agg(p::text, ',' ORDER BY p), json_agg(DISTINCT p) FROM e
SELECT id FROM e WHERE p::text >= 'low' OR p::text = 'nothing'
SELECT id FROM e WHERE p::text LIKE 'm%'
SELECT id, max(p) OVER (ORDER BY id ROWS 1 PRECEDING), p > ANY ('{medium,high}'), p <> ALL ('{low}') FROM e
SELECT id FROM e WHERE p = (SELECT max(p) FROM e)
SELECT id FROM e a WHERE p = (SELECT max(p) FROM e b WHERE b.c = a.c)
SELECT id FROM e WHERE p = ANY ('{NULL, "low", high}') OR u = ANY ('{}')
SELECT p, max(p), grouping(p) FROM e GROUP BY CUBE (p) ORDER BY p
SELECT id, (SELECT max(p) FROM e b WHERE b.p < a.p) FROM e a
SELECT a.id, b.id FROM e a, LATERAL (SELECT id FROM e WHERE p > a.p ORDER BY p LIMIT 1) b
SELECT x FROM (SELECT unnest(array_agg(p)) AS x FROM e) s ORDER BY x
SELECT p FROM e UNION ALL SELECT NULL ORDER BY 1
SELECT p FROM v ORDER BY p FETCH FIRST 2 ROWS WITH TIES
SELECT id FROM e WHERE (p, id) > ('medium', 0)
SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY p) FROM e
WITH RECURSIVE r AS (SELECT p FROM e WHERE id = 1 UNION SELECT e.p FROM e JOIN r ON e.p > r.p) SELECT p FROM r ORDER BY p
SELECT id FROM o WHERE d::prio > 'low' ORDER BY d
SELECT id FROM e WHERE p = 'urgent' -- fails not a value of the type `public.prio`
SELECT id FROM e WHERE p < c::text -- fails `<` with a value of another type is not supported for the type `public.prio`
SELECT coalesce(p, 'none') FROM v WHERE id = 4 -- gives none
SELECT 'a'::missing -- fails GL1005

-- citext
SELECT id FROM e WHERE c = 'ann@example.org' -- sends OPERATOR("public".=)
SELECT id FROM e WHERE c NOT IN ('ANN@example.org', 'x') -- sends WHERE
SELECT count(DISTINCT c), max(c) FROM e
SELECT lower(c), count(*) FROM e GROUP BY c
SELECT c::text, count(*) FROM e GROUP BY c::text
SELECT id, c LIKE 'ANN%', c ~ '^a', c !~ 'EXAMPLE', c SIMILAR TO 'A%', c::text LIKE 'A%', split_part(c, '@', 2) FROM e
SELECT id, c = 'ann@example.org'::text, c = ANY ('{ANN@example.org}'), c = ANY (ARRAY['ann@example.org']) FROM e
SELECT id, c = upper(c), c = upper(c)::citext, c || '!' = 'ann@example.org!' FROM e
SELECT count(*) FROM (SELECT c FROM e INTERSECT ALL SELECT c FROM e WHERE id > 1) s
SELECT lower(c) FROM e a FULL JOIN e b USING (c)
SELECT count(*) FROM (SELECT DISTINCT x FROM (VALUES ('a'::citext), ('A')) s (x)) s
SELECT replace(c, 'ANN', 'x') FROM e -- fails `replace` is not supported for the type `public.citext`
SELECT replace(CAST(c AS text), 'ann', 'x') FROM e

-- uuid
SELECT id FROM e WHERE u = 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11' -- sends "u" = 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'
SELECT id FROM e WHERE u = 'a0eebc999c0b4ef8bb6d6bb9bd380a11'
SELECT id FROM e WHERE u = 'B0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'
SELECT id FROM e WHERE u = '{A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11}'
SELECT id FROM e WHERE u = 'nonsense' -- fails not a value of the type `uuid`
SELECT id FROM e WHERE u = 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'::uuid -- sends WHERE
SELECT id FROM e WHERE u = ANY ('{A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11}'::uuid[]) -- sends WHERE
SELECT id FROM e WHERE u::text = 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11' OR u::text < 'a1'
SELECT uuid 'A0EEBC999C0B4EF8BB6D6BB9BD380A11', NULL::uuid
SELECT sum(users.n) FROM orders JOIN users ON buyer = id -- sends JOIN
SELECT users.n FROM orders JOIN users ON written::uuid = id
SELECT n FROM users WHERE id > 'F0000000-0000-0000-0000-000000000000' ORDER BY id LIMIT 3 -- sends LIMIT 3
SELECT max(u) FROM e -- gives a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11
SELECT id FROM o WHERE 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11' = ANY (us)
SELECT id, 'high' = ANY (ps), 'high' <> ALL (ps) FROM o
SELECT e.id, o.id FROM e JOIN o ON p = ANY (ps)
SELECT id FROM o WHERE 'medium' < ANY (ps) -- fails not supported
SELECT n FROM users WHERE score < 0.75 -- sends WHERE

-- Intervals, networks, ranges, jsonb
SELECT i FROM (VALUES (1, interval '1 day'), (2, interval '25 hours')) t (i, v) ORDER BY v
SELECT max(v), min(-v), count(DISTINCT v) FROM (VALUES (interval '1 day'), (interval '25 hours'), (interval '24 hours')) t (v)
SELECT max(i) + interval '1 hour', min(i) FROM v WHERE id < 3
SELECT id, i = '24 hours', '1 day' < i FROM v WHERE i <> '720 hours'
SELECT id FROM v ORDER BY i + interval '1 day', id
SELECT id FROM t WHERE id = 3 AND till - timestamptz '1700-01-01' > interval '1 year'
SELECT min(ip), max(ip) FROM v
SELECT id, ip, ip::text, ip || '' FROM v
SELECT v.id FROM v JOIN o ON ip = net
SELECT id FROM v WHERE ip > '9.255.0.0'::inet -- sends WHERE
SELECT id FROM v WHERE ip << '10.0.0.0/8'
SELECT lower(ir) FROM v
SELECT id FROM v WHERE ir && '[1,2)'
SELECT id FROM v WHERE ir @> 3
SELECT id FROM v WHERE j @> '{}'
SELECT j || '{"a": 1}' FROM v
SELECT ir * ir FROM v -- fails GL1005
SELECT id FROM v WHERE ir << ir
SELECT '[1,5]'::int4range, '10/8'::cidr
SELECT id FROM v WHERE j -> 'b' = '1.000' OR j = to_jsonb(100)
SELECT j, json_build_array(j) FROM v WHERE id = 1 GROUP BY j
SELECT jsonb_agg(DISTINCT j) FROM v WHERE id IN (1, 9, 10, 24)

-- Types whose rules only the source knows
SELECT id FROM o WHERE mac = '08-00-2B-01-02-03' AND path > 'a' -- sends OPERATOR("public".>)
SELECT id FROM o WHERE area = '(0,0),(4,1)' AND ps > '{low}'
SELECT mac, count(DISTINCT two), count(DISTINCT ps) FROM o GROUP BY mac
SELECT id FROM o WHERE flags = B'101' ORDER BY flags
SELECT id FROM o ORDER BY two -- fails ORDER BY is not supported for the type `composite public.pair`
SELECT id FROM o ORDER BY CAST(two AS text)
SELECT to_json(ps) FROM o -- fails `to_json` is not supported for the type `public.prio[]`
SELECT DISTINCT area FROM o -- fails DISTINCT is not supported for the type `box`
SELECT mac = '08-00-2B-01-02-03' FROM o -- fails GL1005

-- Wide decimals
SELECT * FROM n
SELECT * FROM mean
SELECT sum(x), min(x), sum(fine), sum(large) FROM n -- sends sum(
SELECT id % 2, sum(x), round(avg(x), 12), sum(DISTINCT fine), round(avg(large)) FROM n GROUP BY 1
SELECT id, sum(x) OVER (ORDER BY id ROWS 1 PRECEDING) FROM n
SELECT x::float8, x::text, fine::float8, large::float8, x::bigint, x::numeric(20,2), x::numeric * 3, id::numeric FROM n
SELECT (x + 1)::float8, (x - 0.5)::text, -x, abs(x), round(x, 2), round(x), trunc(x, 1), ceil(x), floor(x), sign(x) FROM n
SELECT x * 2, round(x * x, 20), round(x * fine * fine, 4), round(x / 7, 8), x % 2, mod(x, 0.4), div(x, 0.25) FROM n
SELECT large * 1.5, large + 0.5, round(large / 4), large > 1.5, large BETWEEN 0.5 AND 7.5, fine + x, large % 7 FROM n
SELECT coalesce(x, 0), coalesce(fine, 1.5), CASE WHEN x > 1 THEN x ELSE 0.5 END, greatest(x, 1), nullif(x, 0) FROM n
SELECT to_char(x, 'FM990.000'), width_bucket(x, 0, 2, 4), round(sqrt(x)::numeric, 6), round(power(x, 2)::numeric, 6) FROM n WHERE id < 3
SELECT round(ln(x)::numeric, 6), round(log(x)::numeric, 6), round(exp(x)::numeric, 6), x * 2::float8 FROM n WHERE id < 3
SELECT round(stddev(x)::numeric, 6), round(percentile_cont(0.5) WITHIN GROUP (ORDER BY x)::numeric, 6) FROM n WHERE id < 3
SELECT x || '', concat(x, ''), to_json(x), pg_typeof(x) FROM n WHERE id = 1
SELECT round(100 * sum(x) / sum(fine), 6), round(sum(x * id) / count(*), 6) FROM n
SELECT id FROM n WHERE x = 0.33333333333333333333 OR fine < 0 OR large > 7 -- sends WHERE
SELECT id FROM n WHERE x IN (1.5, 2, 3, 4) AND x = '1.5' -- sends WHERE
SELECT id FROM n WHERE x > (SELECT avg FROM mean) / 2 AND x <> 0 AND 1 / x > 0
SELECT x FROM n UNION SELECT 1.5 UNION SELECT id FROM n ORDER BY 1
SELECT a.id FROM n a JOIN n b ON a.x * 2 + 1 = b.id
SELECT 1 / x FROM n -- fails division by zero
SELECT large * large FROM n -- fails GL1008

-- Infinite dates
SELECT * FROM t ORDER BY till
SELECT till::text, day::text, till::date, day::timestamp, local::time, isfinite(till), to_json(till) FROM t
SELECT id, till > now(), day > now(), day < local, coalesce(till, 'infinity'::timestamptz), nullif(day, 'infinity') FROM t
SELECT till + interval '1 day', day - interval '1 hour', date_trunc('month', till), till AT TIME ZONE 'Europe/Oslo' FROM t
SELECT coalesce(till, now()), day || '' FROM t WHERE id < 4
SELECT date_trunc('year', local), max(day), count(*) FROM t GROUP BY ROLLUP (date_trunc('year', local))
SELECT id FROM t WHERE till = 'infinity' OR day = '-infinity' -- sends 'infinity'
SELECT 'infinity'::date::timestamp, timestamp '-infinity' + interval '1 day'
SELECT extract(year FROM till) FROM t -- fails isfinite
SELECT till - now() FROM t -- fails isfinite
SELECT day - date '2024-01-01' FROM t -- fails isfinite
SELECT extract(year FROM CASE WHEN isfinite(till) THEN till END), CASE WHEN isfinite(day) THEN day END + 1 FROM t

-- The advice of GL3011 works
SELECT x FROM misfits -- fails cast it to text
SELECT x::text, x::float8, price::text, clock::text, span::text, CAST(grid AS text) FROM misfits ORDER BY id LIMIT 2
SELECT m.x, p FROM (SELECT id, x::text FROM misfits) m JOIN e USING (id)
SELECT a[1] FROM bounds -- fails first index is not 1
SELECT a[1] FROM bounds WHERE id > 1
SELECT a::text FROM bounds
SELECT far FROM misfits -- fails leave its row out
SELECT far FROM misfits WHERE far < '9999-01-01'

-- Trailing blanks
SELECT id, c = v, v <> c, c < v, c = t, v = t, c = v::text, c IS DISTINCT FROM v, v BETWEEN c AND c FROM pads
SELECT id FROM pads WHERE c = v
SELECT a.id, b.id FROM pads a JOIN pads b ON a.c = b.v
SELECT id, v FROM pads WHERE v IN (SELECT c FROM pads)
SELECT id, c = (SELECT v FROM pads WHERE id = 1), CASE v WHEN c THEN 1 END, coalesce(v, 'x') = c FROM pads
SELECT v, c = v FROM (SELECT c, v FROM pads GROUP BY c, v) s
SELECT id, c = ANY (ARRAY[v]), v = ANY (ARRAY[c]), c IN (v, 'b') FROM pads
