-- `$c` is a column of `v`, and `$l` a literal for it.
SELECT id FROM v ORDER BY $c, id
SELECT id FROM v ORDER BY $c DESC NULLS LAST, id LIMIT 7
SELECT id FROM v WHERE $c = $l
SELECT count(*) FROM v WHERE $l < $c
SELECT id, $c <> $l, $c <= $l, $c IS DISTINCT FROM $l, $c IN ($l, NULL), $c NOT BETWEEN $l AND $l FROM v
SELECT id, CASE $c WHEN $l THEN 1 END, nullif($c, $l) IS NULL, greatest($c, $l) = $l, coalesce($c, $l) > $l FROM v
SELECT min(id), count(*) FROM v GROUP BY $c HAVING $c >= $l ORDER BY $c
SELECT min(id), grouping($c), $c IS NULL FROM v GROUP BY ROLLUP ($c)
SELECT count(DISTINCT $c), cardinality(array_agg(DISTINCT $c)), array_agg(id ORDER BY $c, id) FROM v
SELECT DISTINCT ON ($c) id FROM v ORDER BY $c, id
SELECT id, rank() OVER (ORDER BY $c), count(*) OVER (PARTITION BY $c), lag($c) OVER (ORDER BY id) < $c FROM v
SELECT a.id, count(*) FROM v a JOIN v b USING ($c) JOIN v z ON z.$c < a.$c GROUP BY 1
SELECT id FROM v a WHERE $c IN (SELECT $c FROM v WHERE id < 3) OR $c > ALL (SELECT $c FROM v WHERE id < 4)
SELECT id, (SELECT count(*) FROM v b WHERE b.$c = a.$c) FROM v a
SELECT count(*) FROM ((SELECT $c FROM v UNION SELECT $l) EXCEPT SELECT $c FROM v WHERE id < 3) s
