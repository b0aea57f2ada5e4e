-- # Joins
-- NULL keys match nothing, and duplicate keys match repeatedly.

-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN | INNER JOIN | LEFT OUTER JOIN
SELECT * FROM users u {join} teams t ON u.team = t.id;
-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN
-- each condition: u.team = t.id AND t.name <> 'team1' | u.team = t.id AND u.name = 'bob' | u.id = t.lead OR u.team = t.id | u.id < t.id | u.team IS NOT DISTINCT FROM t.id | u.team = t.id AND u.id <> t.lead | true | false | u.name = t.name | u.team + 1 = t.id + 1
SELECT u.id, u.name, t.id, t.name FROM users u {join} teams t ON {condition};
-- each join: LEFT JOIN | RIGHT JOIN | FULL JOIN
-- each condition: t.id IS NULL | u.id IS NULL | t.name = 'team1' | coalesce(t.name, 'x') = 'x' | u.name IS NOT NULL | t.name = 'team1' OR u.name = 'cid' | NOT (t.id = 1) | t.id = u.team
SELECT u.id, t.id, t.name FROM users u {join} teams t ON u.team = t.id WHERE {condition};
SELECT u.id, t.id FROM users u CROSS JOIN teams t;
SELECT u.id, t.id FROM users u, teams t WHERE u.team = t.id;
SELECT count(*) FROM users u, teams t, bag b WHERE u.team = t.id AND b.k = t.id;
SELECT a.id, b.id, c.id FROM users a LEFT JOIN users b ON a.id = b.team LEFT JOIN users c ON b.id = c.team;
SELECT a.id, b.id, c.id FROM users a LEFT JOIN (users b JOIN teams c ON b.team = c.id) ON a.id = b.id;
SELECT a.id, b.id, c.id FROM users a FULL JOIN users b ON a.id = b.team RIGHT JOIN teams c ON c.id = a.id;
SELECT t.id, u.name, m.name, l.name FROM tickets t LEFT JOIN users u ON t.owner = u.id LEFT JOIN teams m ON u.team = m.id
LEFT JOIN users l ON l.id = m.lead WHERE t.id < 12;
SELECT u.id, t.k, x.id FROM users u JOIN hollow t ON u.id = t.k RIGHT JOIN teams x ON true;
-- each join: LEFT JOIN | RIGHT JOIN | FULL JOIN | JOIN
SELECT u.id, h.k FROM users u {join} hollow h ON u.id = h.k;
-- Keys of other types on the other side.
SELECT n.id, e.id FROM numbers n JOIN extremes e ON n.i = e.b;
SELECT n.id, e.id FROM numbers n JOIN numbers e ON n.n = e.d;
SELECT n.id, e.id FROM numbers n JOIN numbers e ON n.n = e.i;
SELECT n.id, e.id FROM numbers n JOIN numbers e ON n.n = e.m;

-- # USING and NATURAL
-- The joined column appears once, with the first value that is not NULL.

-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN
SELECT * FROM bag {join} full_set USING (k);
-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN
SELECT k, bag.v, full_set.v FROM bag {join} full_set USING (k);
-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN
SELECT * FROM bag {join} sack USING (k, v);
-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN
SELECT * FROM bag NATURAL {join} full_set;
-- Swapped, and with three tables: the tables' names do not matter.
-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN
SELECT * FROM sack {join} bag USING (k);
-- each join: JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN
SELECT * FROM sack z {join} full_set a USING (k);
SELECT * FROM sack NATURAL LEFT JOIN full_set LEFT JOIN bag USING (k);
SELECT z.*, a.* FROM sack z LEFT JOIN full_set a USING (k);
SELECT id FROM users NATURAL JOIN teams;
SELECT k FROM bag FULL JOIN full_set USING (k) WHERE k > 2;
SELECT k, count(*) FROM bag FULL JOIN full_set USING (k) GROUP BY k;
SELECT * FROM bag JOIN sack USING (k) JOIN full_set USING (k);

-- # LATERAL

SELECT u.id, x.c FROM users u, LATERAL (SELECT count(*) AS c FROM tickets t WHERE t.owner = u.id) x;
SELECT u.id, x.id FROM users u, LATERAL (SELECT t.id FROM tickets t WHERE t.owner = u.id AND t.team = u.team) x;
SELECT u.id, x.id FROM users u LEFT JOIN LATERAL (SELECT t.id FROM tickets t WHERE t.owner = u.id AND t.id > 20) x ON true;
SELECT n.id, x.y FROM numbers n, LATERAL (SELECT n.i + 1 AS y) x;
SELECT n.id, g FROM numbers n, LATERAL generate_series(1, n.s) g WHERE n.s < 4;
SELECT n.id, g FROM numbers n CROSS JOIN generate_series(1, 2) g;

-- # Columns beside a `*` that selects them too

SELECT id, * FROM users;
SELECT *, name, id FROM users ORDER BY id;
SELECT u.id, u.* FROM users u ORDER BY id;
SELECT u.id, m.id, u.id, m.id, m.*, u.name FROM users u JOIN teams m ON u.team = m.id;
SELECT m.id, u.* FROM users u JOIN teams m ON u.team = m.id;
SELECT x.name FROM (SELECT u.id, u.* FROM users u) x;
SELECT x.id FROM (SELECT m.id, u.name FROM users u JOIN teams m ON u.team = m.id) x;
SELECT DISTINCT u.team, u.* FROM users u ORDER BY u.id;
SELECT id, * FROM users u JOIN teams m USING (id) ORDER BY 1, 3;
WITH x AS (SELECT id, * FROM teams) SELECT name FROM x;
SELECT x.team FROM (SELECT u.team, u.* FROM users u UNION ALL SELECT 1, * FROM users) x;
SELECT u.id FROM users u WHERE (u.id, u.team) IN (SELECT t.owner, t.team FROM (SELECT t.owner, t.* FROM tickets t) t);
SELECT id, *, row_number() OVER (ORDER BY id) FROM users;

-- # Numbers in ORDER BY count the columns of `*` after USING
SELECT * FROM (SELECT id AS k, -id AS v FROM users) z LEFT JOIN (SELECT 1 AS k) a USING (k) ORDER BY 1;
-- each kind: RIGHT | FULL
SELECT k FROM (SELECT id::bigint AS k FROM users) a {kind} JOIN (SELECT 99 AS k) b USING (k);
-- each kind: RIGHT | FULL
SELECT k FROM (SELECT 1 AS k) a {kind} JOIN (SELECT id + 3000000000 AS k FROM users) b USING (k);

-- # Computed columns of the outer side are NULL without a match
SELECT count(*), count(x.one), sum(x.c) FROM tickets k
LEFT JOIN (SELECT id, 1 AS one, coalesce(team, 7) AS c FROM users) x ON x.id = k.id;

-- # Joins by a sum or a difference
-- each key: a.id = b.id + 1 | a.id - 2 = b.owner | a.id + 1 = b.id - 1 | a.id = b.id + b.owner | a.id::bigint = 9 - b.id
SELECT a.id, b.id FROM tickets a, tickets b WHERE a.team = b.team AND {key};
-- each column: s | i | b
SELECT a.id, e.id FROM numbers a, extremes e WHERE e.{column} BETWEEN -9 AND 9 AND a.{column} = e.{column} + 1;

-- # Anti-joins of NOT IN
-- A NULL in the list keeps no row. An empty list keeps all rows, also those whose value is NULL.

-- each value: i | i + b | NULL::int
-- each list: k FROM full_set | k FROM bag | k FROM bag WHERE k > 1000 | nullif(k, 2) FROM full_set | max(k) FROM bag WHERE k > 1000 | k FROM full_set ORDER BY k LIMIT 2 | k FROM full_set WHERE k NOT IN (SELECT id FROM teams)
SELECT id FROM numbers WHERE id < 7 AND {value} NOT IN (SELECT {list});
-- each list: full_set | bag
WITH listed AS (SELECT k, count(*) AS n FROM {list} GROUP BY k)
SELECT u.id FROM users u JOIN listed l ON u.id = l.n WHERE u.team NOT IN (SELECT k FROM listed WHERE n > 1);
SELECT count(*) FROM users WHERE team NOT IN (SELECT k FROM full_set WHERE k > 1) AND name NOT IN (SELECT name FROM teams WHERE id = 1);
