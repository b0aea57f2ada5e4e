-- Labels are sorted by position, but compared as text.
SELECT id FROM e ORDER BY p -- gives 1; 3; 2
SELECT id FROM e ORDER BY s DESC LIMIT 2 -- gives 3; 1
SELECT p, count(*) FROM e GROUP BY p ORDER BY p -- gives low,1; Med'ium,1; high,1
SELECT max(p) FROM e WHERE id < 3 -- gives low
SELECT id FROM e WHERE p > 'high' AND id < 3 -- gives 1
SELECT id FROM e WHERE p = 'high' -- gives 2 -- sends `p` = 'high'
SELECT count(*) FROM e WHERE p IN ('low', 'nothing', '2') -- gives 1 -- sends count(
SELECT id FROM e WHERE p = 2 -- fails not supported for the type `enum`
SELECT fine FROM e ORDER BY id -- gives 123456789.5; -0.000000000000000000000000000001; 10000000000000000000000000000000000
SELECT sum(fine * 2), max(fine)::text FROM e WHERE fine > 0.5 AND fine < 1000000000 -- gives 246913579,123456789.5 -- sends WHERE
SELECT id FROM e WHERE score = 0.1 -- gives 1 -- sends WHERE
SELECT clock FROM e -- fails cast it to text
SELECT clock::text FROM e ORDER BY id -- gives 838:00:00; 10:00:00.5; -00:00:10
SELECT id FROM visits WHERE NOT ok -- gives 2
SELECT id FROM visits WHERE ok AND true = ok -- gives 1
SELECT id FROM visits WHERE seen > now() - interval '1 hour' -- gives 2 -- sends `seen` > TIMESTAMP
SELECT id FROM visits WHERE seen >= '2024-01-01 10:00:00.5' -- gives 2; 3 -- sends WHERE
SELECT id FROM visits WHERE seen < timestamptz '2024-01-01 11:00:00.5+01' -- gives 1 -- sends WHERE
-- Collations do not apply.
SELECT count(*) FROM e WHERE name = 'Penelope' -- gives 1
SELECT count(*) FROM e WHERE lower(name) = lower('Penelope') -- gives 2

-- MySQL
SELECT encode(v, 'hex') FROM vectors -- gives 0000803f00000040
SELECT count(DISTINCT j) FROM e -- gives 2
SELECT id FROM e ORDER BY j -- fails ORDER BY is not supported for the type `json`
SELECT id FROM e WHERE j ->> 'a' = '1' -- gives 1

-- MariaDB
SELECT id FROM m WHERE u = 'A0EEBC999C0B4EF8BB6D6BB9BD380A11' -- gives 1 -- sends WHERE
SELECT count(*) FROM m WHERE u = 'nonsense' -- gives 0
SELECT id FROM m ORDER BY u -- fails ORDER BY is not supported for the type `uuid`
SELECT id FROM m WHERE ip > '0::1' ORDER BY ip -- gives 2; 1
