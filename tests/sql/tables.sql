-- The tables of all cases. `sources.py` creates them in PostgreSQL and copies them to every other source, so their rows
-- are written down once. Sources that lack one of the types of a table do not get the table.

-- Ordinary numbers: every sign, duplicate values, and NULL in each column.
CREATE TABLE numbers (id integer PRIMARY KEY, s smallint, i integer, b bigint, d double precision, n numeric(10,2),
    m numeric(18,6));
INSERT INTO numbers VALUES
    (1, 1, 1, 1, 1, 1.00, 1.000000),
    (2, 2, -2, 2, -2.5, 2.50, -2.500000),
    (3, NULL, 3, 3000000000, 0.1, 8.05, 8.050000),
    (4, -7, NULL, -7, 1e10, -7.25, 0.333333),
    (5, 7, 7, NULL, 2.5, 0.00, 0.000001),
    (6, 0, 0, 0, NULL, 3.50, NULL),
    (7, 3, 10, 5, 0, NULL, 12345.678900),
    (8, 7, 7, 7, 8.05, 8.05, -0.500000),
    (9, NULL, NULL, NULL, NULL, NULL, NULL),
    (10, -1, -3, 2, -0.5, -2.50, 1.500000),
    (11, 32, 100, 100, 0.3, 0.10, 0.100000);

-- The smallest and the largest value of each type.
CREATE TABLE extremes (id integer PRIMARY KEY, s smallint, i integer, b bigint, d double precision, n numeric(38,0),
    m numeric(20,10));
INSERT INTO extremes VALUES
    (1, 32767, 2147483647, 9223372036854775807, 1.7976931348623157e308, 99999999999999999999999999999999999999,
        9999999999.9999999999),
    (2, -32768, -2147483648, -9223372036854775808, -1.7976931348623157e308, -99999999999999999999999999999999999999,
        -9999999999.9999999999),
    (3, 0, 0, 0, 2.2250738585072014e-308, 0, 0.0000000001),
    (4, 1, 1, 9007199254740993, 9007199254740992, 12345678901234567890, 1),
    (5, -1, -1, -1, -1, -1, -1),
    (6, 300, 65536, 4294967296, 4294967296, 18446744073709551616, 0.1);

-- Texts that are hard to compare: empty, blank, with trailing blanks, in both cases, with wildcards, and outside ASCII.
CREATE TABLE words (id integer PRIMARY KEY, t text, u text);
INSERT INTO words VALUES
    (1, 'apple', 'a%'), (2, 'Apple', 'Apple'), (3, '', ''), (4, ' ', ''), (5, 'apple ', 'apple'), (6, NULL, 'x'),
    (7, 'x', NULL), (8, '100%', '100!%'), (9, '100!', '100\%'), (10, 'a_c', 'a_c'), (11, 'abc', 'a_c'),
    (12, 'back\slash', '%\\%'), (13, 'it''s "so"', '%''%'), (14, 'Ärger', 'ärger'), (15, 'straße', 'STRASSE'),
    (16, '日本語', '_本_'), (17, '10', '9'), (18, '  pad  ', 'pad'), (19, NULL, NULL), (20, 'a,b;c', 'a.b'),
    (21, '🙂', '_');

-- Days and moments: leap days, ends of months and years, and before 1970.
CREATE TABLE moments (id integer PRIMARY KEY, day date, seen timestamp, later timestamp);
INSERT INTO moments VALUES
    (1, '2024-02-29', '2024-02-29 00:00:00', '2024-03-01 12:30:00'),
    (2, '2023-12-31', '2023-12-31 23:59:59.999999', '2024-01-01 00:00:00'),
    (3, '1970-01-01', '1970-01-01 00:00:00', '1970-01-01 00:00:00.000001'),
    (4, '1969-07-20', '1969-07-20 20:17:40.25', '1969-07-24 16:50:35'),
    (5, NULL, '2024-01-31 10:00:00', NULL),
    (6, '2024-01-31', NULL, '2024-02-29 10:00:00'),
    (7, '2000-01-01', '2000-01-01 12:00:00', '1999-12-31 12:00:00'),
    (8, '2024-01-31', '2024-01-01 00:00:00', '2024-01-01 00:00:00');

-- Dates outside the range of 64-bit nanoseconds.
CREATE TABLE ages (id integer PRIMARY KEY, day date, seen timestamp);
INSERT INTO ages VALUES (1, '1001-01-01', '1001-01-01 00:00:00'), (2, '9999-12-31', '9999-12-31 23:59:59.999999'),
    (3, '2024-01-31', '2024-01-31 00:00:00'), (4, '2262-04-12', '2262-04-12 00:00:00');

-- All nine pairs of three truth values.
CREATE TABLE truths (id integer PRIMARY KEY, p boolean, q boolean);
INSERT INTO truths VALUES (1, true, true), (2, true, false), (3, true, NULL), (4, false, true), (5, false, false),
    (6, false, NULL), (7, NULL, true), (8, NULL, false), (9, NULL, NULL);

-- Three tables with the same column names, and with NULL, missing and duplicate keys.
CREATE TABLE teams (id integer, name text, lead integer);
INSERT INTO teams VALUES (0, 'team0', 3), (1, 'team1', 1), (2, 'team2', NULL), (3, NULL, 2), (NULL, 'nobody', 9),
    (1, 'team1b', 4);
CREATE TABLE users (id integer PRIMARY KEY, name text, team integer);
INSERT INTO users VALUES (1, 'ann', 1), (2, 'bob', 1), (3, 'cid', 0), (4, 'dee', NULL), (5, NULL, 2), (6, 'bob', 7);
CREATE TABLE tickets (id integer PRIMARY KEY, owner integer, team integer, hours numeric(6,2));
INSERT INTO tickets SELECT id, nullif(id % 7, 0), nullif(id % 4, 3), nullif(id % 5, 0) * 1.25
    FROM generate_series(1, 30) id;

-- Two small bags for set operations and for `IN`: one with a NULL, one without, one empty.
CREATE TABLE bag (k integer, v text);
INSERT INTO bag VALUES (1, 'a'), (1, 'a'), (2, 'b'), (2, 'b'), (2, 'b'), (3, NULL), (3, NULL), (NULL, 'a'), (NULL, 'a'),
    (4, 'd');
CREATE TABLE sack (k integer, v text);
INSERT INTO sack VALUES (1, 'a'), (2, 'b'), (2, 'b'), (3, NULL), (NULL, 'a'), (5, 'e'), (5, 'e');
CREATE TABLE full_set (k integer, v text);
INSERT INTO full_set VALUES (1, 'a'), (2, 'b'), (3, 'c'), (5, 'e');
CREATE TABLE hollow (k integer, v text);

-- Money by day, for windows and for grouping sets.
CREATE TABLE sales (id integer PRIMARY KEY, region text, product text, day date, amount numeric(10,2), pieces integer);
INSERT INTO sales VALUES
    (1, 'north', 'pen', '2024-01-01', 10.50, 3), (2, 'north', 'ink', '2024-01-02', 20.00, 1),
    (3, 'south', 'pen', '2024-01-01', 5.25, 2), (4, 'south', 'ink', '2024-01-03', NULL, 4),
    (5, NULL, 'pen', '2024-01-02', 7.00, NULL), (6, 'north', 'pen', '2024-01-04', 10.50, 3),
    (7, 'south', NULL, '2024-01-04', 1.00, 1), (8, 'north', 'ink', NULL, -3.00, 1), (9, NULL, NULL, NULL, NULL, NULL),
    (10, 'south', 'pen', '2024-01-05', 5.25, 6);

-- Long texts that differ in their last letter, and moments of whole seconds.
CREATE TABLE essays (id integer PRIMARY KEY, t varchar(3000), seen timestamp(0));
INSERT INTO essays VALUES (1, repeat('x', 2000) || 'a', '2024-01-01'), (2, repeat('x', 2000) || 'b', '2024-01-01 00:00:01'),
    (3, repeat('x', 2000) || 'a', NULL), (4, NULL, '2024-01-01');

-- Texts that look like numbers. The types of this table are not declared for CSV and NDJSON.
CREATE TABLE calls (ticket numeric(20,0), phone text, code text, price numeric(10,2), day date);
INSERT INTO calls VALUES (12345678901234567890, '+4915112345678', '007', 8.05, '2024-01-31'),
    (12345678901234567891, '+4915112345679', '7', 0.10, '2024-02-29'), (12345678901234567892, NULL, '0', 10.00, NULL);

-- Names that PostgreSQL's catalog has too.
CREATE TABLE pg_lookalikes (id integer PRIMARY KEY, oid integer, name text, contype text, typtype text, relkind text,
    typinput integer, indkey integer);
INSERT INTO pg_lookalikes VALUES (1, 25, 'text', 'f', 'd', 'r', 0, 10), (2, 1082, 'nothing', 'c', 'b', 'v', 1, 20),
    (3, 25, 'date', 't', 'e', 'r', 0, 30), (4, NULL, NULL, 'x', NULL, NULL, NULL, NULL);

-- Types that only PostgreSQL has.
CREATE TABLE others (id integer PRIMARY KEY, label name, tz timestamptz, clock time, span interval, data bytea, code uuid, doc jsonb,
    list integer[], r real, fixed character(4), short varchar(5));
INSERT INTO others VALUES
    (1, repeat('n', 63), '2024-03-31 01:30:00+01', '10:30:00', '1 month 2 days 03:00:00', '\x00ff',
        'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '{"a": 1, "b": {"c": "x"}, "l": [1, 2]}', '{1,2,NULL}', 0.1, 'ab', 'ab'),
    (2, 'two', '1969-12-31 23:59:59+00', '00:00:00', '-1 day', '\x', '00000000-0000-0000-0000-000000000000', '{"a": null}', '{}',
        -1.5, 'ab  ', 'ab  '),
    (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
    (4, '', '2024-07-01 12:00:00+02', '23:59:59.999999', '36 hours', '\x616263', 'ffffffff-ffff-ffff-ffff-ffffffffffff',
        '[1, "two", false]', '{3}', 3.4e38, 'abcd', 'ABCDE');

CREATE TABLE rare (id integer, address inet, net cidr, price money, doc xml, span int4range, clock timetz, flags bit(3),
    spot point, words tsvector, plain text);
INSERT INTO rare VALUES (1, '10.0.0.1', '10.0.0.0/8', 12.5, '<a>1</a>', '[1,5)', '10:30:00+02', B'101', '(1,2)', 'a b', 'last'),
    (2, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
