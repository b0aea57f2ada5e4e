-- # Arrays and rows as text
-- An array in quotes may have several dimensions, and a row has PostgreSQL's text.

SELECT '{{1,2},{3,NULL}}'::int[], ('{ {"a,b"} , {"}"} }'::text[])[2][1], cardinality('{{{1},{2}}}'::_int8);
-- each wrong: {{1},{2,3}} | {{1},2} | {{{{{{{1}}}}}}}
SELECT '{wrong}'::int[];
SELECT id, w::text, ARRAY[ROW(t, id)]::text, concat(ROW(ROW(u), ARRAY[t])) FROM words w;
SELECT json_object('{{a,1},{b,NULL}}')::text, jsonb_object(ARRAY[['k', 'v']])::text;
SELECT * FROM json_to_record('{"a": [1, "2", null], "b": null}') AS r (a int[], b _text);

-- # Casts to decimals
-- A `numeric` without a precision keeps the digits of its value.

-- only: pg
SELECT id, i::numeric::text, b::numeric::text, d::numeric::text, m::numeric::text, d::numeric(20, 1) FROM numbers;
-- each type: numeric(12, 2) | numeric(20, 0) | numeric(22, 11) | numeric(4, 1)
SELECT n, (n * 0.005::float8)::{type}, (n / -7::float8)::{type} FROM generate_series(-300, 300) AS n;
SELECT 2.675::float8::numeric(5, 2), (1 / 3::float8)::numeric::text, (t || '.000000000001')::numeric::text FROM words WHERE id = 17;
SELECT scale(1.50), scale(7), scale(0.25::float8::numeric), round(1.0000000003 ^ 2000000000, 12);
SELECT x::text FROM (VALUES (1e-12::float8::numeric), (2)) v (x) WHERE x < 1;
SELECT json_build_array(VARIADIC '{{1,2},{3,4}}'::int[])::text, round(2.345::float8::numeric, 2);
SELECT '2.5'::jsonb::int, '-7'::jsonb::bigint, 'NaN'::float8 / 0;
SELECT '"2"'::jsonb::int;

-- # Parts of texts, bytes and documents
-- These calls take their patterns, formats and paths as PostgreSQL does.

-- each pattern: %!"p+!"% | _!"(p|r)*!"% | !"%e!"% | %!"_ | a%
SELECT id, substring(t SIMILAR '{pattern}' ESCAPE '!') FROM words;
SELECT id, encode(data, 'escape'), decode(encode(data, 'escape'), 'escape'), ltrim(data, '\x0061'), rtrim(data, '\xff') FROM others;
SELECT set_byte('\x0102', 1, 511), set_bit('\x0102'::bytea, 8, 1), set_bit('\x0102'::bytea, 0, 0), float4send(1.5), float8send(-2);
SELECT format('[%*s] [%-*s] [%3$*1$s]', 4, 'a', -3, 'b'), format('[%*s]', NULL, 'c');
-- each treatment: use_json_null | delete_key | return_target | raise_exception | other
SELECT jsonb_set_lax('{"a": 1}', '{a}', NULL, true, '{treatment}')::text;
SELECT jsonb_contained('[1]', '[2, 1]'), jsonb_extract_path('{"a":{"b":1}}', 'a')::text, (('[7, 8]'::jsonb)['1'])::text;
SELECT row_to_json(f, true)::text, array_to_json(ARRAY[k, 2], k = 1)::text FROM full_set f;
SELECT id, width_bucket(n, ARRAY[0, 2.5, 8]), width_bucket(i, '{}') FROM numbers;
SELECT region, percentile_disc(ARRAY[0, NULL, 0.5, 1]) WITHIN GROUP (ORDER BY product) FROM sales GROUP BY region;
