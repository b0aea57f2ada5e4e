-- # Casts between types
-- A value that does not fit is an error, and a fraction is rounded.

-- each from: s | i | b | d | n | m
-- each to: smallint | integer | bigint | real | double precision | decimal(12,1) | text | boolean
SELECT id, CAST({from} AS {to}) FROM numbers WHERE id IN (1, 2, 5, 6, 8, 9, 10);
-- each from: s | i | b | n | m
-- each to: smallint | integer | bigint | decimal(20,2) | text
-- each id: 1 | 2 | 4 | 6
SELECT CAST({from} AS {to}) FROM extremes WHERE id = {id};
-- each from: d
-- each to: smallint | integer | bigint | text
-- each id: 1 | 2 | 4 | 6
SELECT CAST({from} AS {to}) FROM extremes WHERE id = {id};
-- each to: integer | bigint | double precision | decimal(10,2) | boolean | date | timestamp | text | varchar(3)
-- each text: 12 | 1.5 |  12  | x | 1e3 | true | 2024-01-05 | 99999999999999999999 | +7 | 1_000 | -0
SELECT CAST('{text}' AS {to});
-- rows: SELECT ' ab', 3, 'ab.'
-- differs: a `character(n)` never has trailing blanks, even when it is printed.
SELECT CAST(' ab   ' AS char(4)), length(CAST(' ab   ' AS char(4))), CAST('ab' AS char(4)) || '.';
-- rows: an error
-- differs: decimals have no `NaN`.
SELECT CAST('NaN' AS decimal(10,2));
-- each text: yes | no | on | off | t | f | 1 | 0 | TRUE | y | n | 2
SELECT CAST('{text}' AS boolean);
SELECT id, CAST(t AS integer) FROM words WHERE id = 17;
SELECT id, CAST(t AS integer) FROM words;
SELECT id, CAST(p AS text), CAST(p AS integer), p::int + 1 FROM truths;
SELECT id, CAST(day AS timestamp), CAST(seen AS date), CAST(day AS varchar) FROM moments;
SELECT CAST(day AS integer) FROM moments;
SELECT CAST(1 AS boolean), CAST(0 AS boolean), CAST(NULL AS integer), CAST('' AS text);
SELECT CAST('' AS integer);
SELECT CAST(0.1 AS real), CAST(16777217 AS real), CAST(0.1 AS real) = 0.1;
-- rows: SELECT 'Infinity'::real
-- differs: a result outside the range of a `real` is infinite.
SELECT CAST(1e39 AS real);
SELECT CAST(1e10 AS text), CAST(1e0 AS text), CAST(0.1::double precision AS text), CAST(1.50 AS text), CAST(1e20 AS text);
SELECT id, d::text, n::text, m::text FROM numbers;
SELECT CAST('Infinity' AS double precision), CAST('-inf' AS double precision), CAST('NaN' AS double precision) = CAST('NaN' AS double precision);
-- rows: SELECT NULL, 7
-- differs: PostgreSQL has no such cast.
SELECT TRY_CAST('x' AS integer), TRY_CAST('7' AS integer);
SELECT 1::text || 'a', '5' + 1, '2.5' * 2.0, 1 = '1', 'a' || 1;
SELECT id FROM numbers WHERE i = '7';
SELECT id FROM words WHERE t = 10;
SELECT pg_typeof(1.5), pg_typeof('a'::text), pg_typeof(1::integer);
SELECT pg_typeof(1);

-- A cast that loses something cannot be undone on the other side of a comparison.
-- each cast: CAST(n AS integer) | CAST(m AS integer) | CAST(d AS integer) | CAST(n AS decimal(10,1)) | round(n) | CAST(b AS integer)
-- each op: = 3 | > 2 | <> 3 | IN (3, 8) | BETWEEN 3 AND 8
SELECT id FROM numbers WHERE id NOT IN (3, 4) AND {cast} {op};
-- each op: = | < | >= | <>
SELECT id FROM moments WHERE CAST(seen AS date) {op} DATE '2023-12-31';
SELECT id FROM moments WHERE date_trunc('year', seen) = TIMESTAMP '2024-01-01' OR extract(year FROM seen) = 1969;
SELECT id FROM words WHERE CAST(t AS varchar(2)) = 'ap';
SELECT a.id, b.id FROM numbers a JOIN numbers b ON CAST(a.n AS integer) = b.i;

-- # Types that only PostgreSQL has

SELECT id, tz, clock, span, data, code, doc, list, r, short FROM others;
-- rows: SELECT id, rtrim(fixed) FROM others
-- differs: a `character(n)` never has trailing blanks, even when it is printed.
SELECT id, fixed FROM others;
SELECT id, r, r = 0.1, r * 2, r::double precision FROM others;
SELECT id, fixed = 'ab', length(fixed), fixed || '|', short, short = 'ab' FROM others;
SELECT id FROM others WHERE fixed = 'ab';
SELECT id FROM others WHERE code = 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11';
SELECT id FROM others WHERE data = '\x00ff';
SELECT id, length(data), encode(data, 'hex') FROM others;
SELECT id, list[1], array_length(list, 1), cardinality(list), 1 = ANY (list), list || 4 FROM others;
SELECT o.id, x FROM others o, unnest(o.list) x;
SELECT id, doc ->> 'a', doc -> 'l' ->> 1, doc #>> '{b,c}' FROM others;
SELECT id FROM others WHERE doc @> '{"a": 1}';
