-- # Names that PostgreSQL's catalog has too
-- Tables and columns of users keep their meaning, also beside tables of the catalog.

-- each kind: 'f' | 'c' | 't' | 'x' | 'p'
SELECT id FROM pg_lookalikes WHERE contype = {kind};
SELECT id FROM (VALUES (1, 'f')) t(id, contype) WHERE contype = 'f';
SELECT id, CASE WHEN typtype = 'd' THEN 'domain' ELSE 'other' END FROM pg_lookalikes;
-- each column: typinput | typoutput | typreceive | typsend
SELECT id FROM (SELECT id, typinput AS {column} FROM pg_lookalikes) t WHERE {column} = 0;
SELECT indkey, relkind FROM pg_lookalikes;
-- each column: indkey | indclass | indcollation | indoption | i_indoption
SELECT {column}[1], t.{column}[2] FROM (SELECT ARRAY[id, 7] AS {column} FROM pg_lookalikes) t;
SELECT ARRAY(SELECT x FROM unnest(t.reloptions) x) FROM (SELECT ARRAY[5] AS reloptions) t;

-- Joined with the catalog, around it and inside of it.
SELECT l.id FROM pg_lookalikes l LEFT JOIN pg_catalog.pg_constraint c ON c.oid = l.id WHERE l.contype = 'f';
SELECT id FROM pg_lookalikes JOIN pg_catalog.pg_type ON typname = 'int4' WHERE contype = 'f';
SELECT CASE WHEN l.typtype = 'd' THEN 1 WHEN t.typtype = 'd' THEN 2 END FROM pg_lookalikes l, pg_type t
    WHERE t.typname = 'int4' AND l.typinput = 0 AND t.typinput <> 0;
SELECT (SELECT count(*) FROM pg_lookalikes t WHERE t.typinput = 0) FROM pg_type t WHERE typname = 'int4';
SELECT id FROM pg_lookalikes WHERE EXISTS (SELECT 1 FROM pg_type WHERE contype = 'f');
SELECT contype FROM (SELECT contype::text FROM pg_constraint UNION SELECT contype FROM pg_lookalikes) t WHERE contype = 'f';
SELECT pg_constraint.id FROM pg_lookalikes pg_constraint WHERE pg_constraint.contype = 'f';

-- Common tables with the names of the catalog's tables.
-- each table: pg_trigger | pg_constraint | pg_boxes
WITH {table} AS (SELECT id AS xmin, contype FROM pg_lookalikes) SELECT t.xmin FROM {table} t WHERE contype = 'f';

-- A total has a row, also without input.
-- each input: (SELECT 1 AS id WHERE false) t | (SELECT 1 AS id FROM pg_trigger WHERE tgname = 'none') t
SELECT stddev(id) FROM {input};

-- Functions that read the catalog get the user's columns as arguments.
SELECT id, oid::regtype::text FROM pg_lookalikes;
SELECT id, to_regtype(t.typname) IS NULL FROM (SELECT id, name AS typname FROM pg_lookalikes) t;
SELECT id, to_regclass(name) IS NULL FROM pg_lookalikes;

-- An object is shown by its name, and compares as its oid.
SELECT 'int4'::regtype, 'INT[]'::regtype::text, 'pg_class'::regclass, 'pg_catalog'::regnamespace, 0::regclass;
SELECT to_regclass('pg_class')::text, to_regtype('varchar(3)')::text, to_regtype('nothing')::text;
SELECT 'is ' || 'bool'::regtype, format('%s', 'pg_type'::regclass), concat('float(7)'::regtype, '_int8'::regtype);
SELECT pg_typeof(1) = 'int4'::regtype, pg_typeof(1.5) IN ('int4'::regtype, 'text'::regtype), pg_typeof(true)::oid::int;
SELECT CASE pg_typeof(true) WHEN 'text'::regtype THEN 1 WHEN 'bool'::regtype THEN 2 END, format_type(pg_typeof(1), NULL);
SELECT 23::regtype = 'integer'::regtype, 23::regtype::int, 1259::regclass = 'pg_class'::regclass, '23'::regtype;
SELECT 'trigger'::regtype::int, 'inet[]'::regtype::int, 'timetz'::regtype, 25 <> 'pg_catalog.trigger'::regtype;
SELECT a, a::int, b::int, a = b FROM (SELECT 'int8'::regtype AS a, 20::regtype AS b) t;
SELECT 'int8'::regtype UNION SELECT 20::regtype;
SELECT name::text::regtype, count(*) FROM (VALUES ('int'), ('int4'), ('bool')) t (name) GROUP BY 1;
SELECT name::text::regclass FROM (VALUES ('pg_class'), ('pg_catalog.pg_type')) t (name);
SELECT 'nothing'::regtype;
SELECT 'nothing'::regclass;
SELECT 'nothing.pg_class'::regclass;
SELECT 'nothing'::regnamespace;
SELECT coalesce('pg_class'::regclass, NULL), CASE WHEN true THEN 'int4'::regtype END, (SELECT 'int8'::regtype);
SELECT CASE WHEN true THEN 23::regtype END = 'int4'::regtype, coalesce(NULL, 'int4'::regtype)::int, (SELECT 20::regtype)::int;
SELECT oid::regtype FROM pg_type WHERE typname IN ('int4', 'int8', 'bool') ORDER BY oid::regtype::text;
SELECT enumlabel FROM pg_enum WHERE enumtypid = 'nothing'::regtype;
SELECT enumlabel FROM pg_enum WHERE enumtypid = 'int4'::regtype;
