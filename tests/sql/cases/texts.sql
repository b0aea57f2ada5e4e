-- # LIKE and ILIKE
-- Wildcards, escapes and patterns from a column.

-- each op: LIKE | NOT LIKE | ILIKE | NOT ILIKE
-- each pattern: 'a%' | 'A%' | '%e' | '%pp%' | 'a_c' | 'a\_c' | '100\%' | '' | '%' | '_' | 'apple' | '%\\%' | '__' | 'Ä%' | '%''%'
SELECT id FROM words WHERE t {op} {pattern};
SELECT id, t LIKE u, t ILIKE u, t LIKE NULL FROM words WHERE id NOT IN (12, 14);
SELECT id FROM words WHERE t LIKE 'a!%' ESCAPE '!' OR t LIKE '%!%' ESCAPE '!';
SELECT id FROM words WHERE t ~~ 'a%' AND t !~~ '%c';
SELECT id FROM words WHERE starts_with(t, 'a') OR t ^@ 'x';

-- # Regular expressions

-- each op: ~ | ~* | !~ | !~*
-- each pattern: ^a | p{2} | [a-c]+$ | ^$ | \d+ | a.c | ^(a|x) | \s$
SELECT id FROM words WHERE t {op} '{pattern}';
SELECT id, regexp_replace(t, 'p+', '<\&>'), regexp_replace(t, '[aeiou]', '', 'g') FROM words;
SELECT id, regexp_like(t, '^a'), regexp_count(t, 'p') FROM words;
SELECT id, regexp_replace(t, '(.)(.)', '\2\1') FROM words;
SELECT id, substring(t FROM 'p+'), substring(t, '(.)c') FROM words;

-- # SIMILAR TO

-- each pattern: %(pp|0)% | a_c | apple | a%|x | [^a]% | _{3} | %
SELECT id FROM words WHERE t SIMILAR TO '{pattern}';
SELECT id FROM words WHERE t NOT SIMILAR TO 'a%';

-- # Functions of texts
-- Positions count characters from 1.

-- each f: length(t) | char_length(t) | octet_length(t) | bit_length(t) | reverse(t) | trim(t) | ltrim(t) | rtrim(t) | btrim(t, 'ae') | trim(BOTH 'a' FROM t) | trim(LEADING FROM t) | trim(TRAILING 'e' FROM t) | t || u | t || 1 | concat(t, u, 1, NULL) | concat_ws('-', t, NULL, u) | left(t, 2) | left(t, -2) | right(t, 2) | right(t, -2) | lpad(t, 5) | lpad(t, 3, 'xy') | rpad(t, 7, 'xy') | repeat(t, 2) | repeat(t, -1) | replace(t, 'p', 'P') | replace(t, '', 'x') | position('p' IN t) | strpos(t, '') | strpos(t, 'é') | substr(t, 2) | substr(t, 2, 3) | substr(t, 0, 2) | substr(t, -1, 3) | substring(t FROM 2 FOR 1) | substring(t FOR 2) | translate(t, 'aeiou', '12') | split_part(t, 'p', 2) | split_part(t, 'p', -1) | ascii(t) | md5(t) | overlay(t PLACING 'XX' FROM 2 FOR 1) | coalesce(t, u, '?') | nullif(t, '') | greatest(t, u) | quote_literal(t) | t::varchar(3) | encode(t::bytea, 'hex')
SELECT id, {f} FROM words WHERE id <> 12;
-- rows: SELECT id, rtrim(left(t, 3)) FROM words WHERE id <> 12
-- differs: a `character(n)` never has trailing blanks, even when it is printed.
SELECT id, CAST(t AS char(3)) FROM words WHERE id <> 12;
-- each f: upper(t) | lower(t) | initcap(t)
SELECT id, {f} FROM words WHERE id NOT IN (14, 15);
-- rows: VALUES ('ÄRGER ÉÑ', 'ärger éñ', true)
-- differs: all letters have two cases; in PostgreSQL that depends on the database's locale.
SELECT upper('Ärger éñ'), lower('Ärger ÉÑ'), 'Ä' ILIKE 'ä';
SELECT substr('abc', 2, -1);
SELECT chr(65), chr(228), chr(0);
SELECT lpad('abc', 0), lpad('abc', -1), repeat('ab', 0), left('abc', 0), split_part('a,b', ',', 3), replace('aaa', 'aa', 'b');
SELECT split_part('a,b', ',', 0);
SELECT initcap('hello wORLD it''s'), length('🙂ä'), reverse('🙂ä');
SELECT concat(NULL), '' || NULL, NULL || NULL, 'a' || 'b' || 1.50, concat(2, 1.50, DATE '2024-01-01');
SELECT string_to_array('a,b,,c', ','), array_to_string(ARRAY['a', NULL, 'c'], ',', '?');
SELECT format('%s and %s', 'a', 1);
SELECT id FROM words WHERE length(t) > length(u) AND trim(t) <> '';
SELECT id FROM words WHERE upper(t) = 'APPLE';
SELECT id FROM words WHERE t || '' = 'apple';
SELECT id FROM words WHERE substr(t, 1, 1) = 'a';

-- # Names
-- Names fold to lower case unless they are quoted.

SELECT ID, "id" AS "Id", Id AS "SELECT", id "a""b" FROM numbers WHERE "numbers".Id = 1;
SELECT "ID" FROM numbers;
SELECT x."Id" FROM (SELECT id AS "Id" FROM numbers) x;
SELECT x.id FROM (SELECT id AS "Id" FROM numbers) x;
SELECT id AS a, id AS a FROM numbers;
SELECT a FROM (SELECT id AS a, i AS a FROM numbers) x;
SELECT n.* FROM numbers n WHERE n.id = 1;
SELECT numbers.* FROM numbers AS n;
SELECT id FROM words WHERE t LIKE u || '%' ESCAPE '!' OR t LIKE '%' || u ESCAPE '/';
SELECT 'a/b' LIKE replace('a//_', 'x', 'y') ESCAPE '/', 'a%' LIKE concat('a!', '%') ESCAPE '!', 'a\b' LIKE concat('a\', '_') ESCAPE '!';
