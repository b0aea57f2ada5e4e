-- # Arrays
-- Subscripts start at 1, and a text beside an array is read as one.

-- each at: -1 | 0 | 1 | 9 | id - 2 | NULL::int
SELECT id, list[{at}] FROM others;
-- each slice: 2: | :1 | -3:1 | 2:1 | 1:-1 | id:9 | :
SELECT id, list[{slice}] FROM others;
-- each op: = | <> | <
SELECT id FROM others WHERE list {op} '{1,2}';
SELECT id, list || '{7}', array_cat(list, '{7}') FROM others WHERE list IS NOT NULL;
SELECT id, coalesce(list, '{0}'), CASE WHEN id = 1 THEN list ELSE '{}' END, coalesce(span, '1 day') FROM others;
SELECT unnest((SELECT array_agg(id ORDER BY id) FROM others)) AS a, unnest((SELECT array_agg(-id ORDER BY id) FROM others)) AS b;
SELECT unnest(list::text[]) AS a, unnest(list) + 1 AS b FROM others;
SELECT * FROM unnest((SELECT ARRAY[1, 2]), (SELECT ARRAY[3])) t (a, b);
-- each bytes: 10239 | 10240 | -10240 | 10485247 | 10485248 | 9223372036854775807
SELECT pg_size_pretty({bytes}::bigint);

-- # Order of elements
-- A sort by other keys leaves the elements of a list in their order.

-- each page: OFFSET 0 | LIMIT 7 | OFFSET 25 LIMIT 30 | FETCH FIRST 2 ROWS WITH TIES
SELECT i, generate_series(30, 1, -1) FROM generate_series(1, 40) s (i) ORDER BY i * 7 % 41 {page};
