DROP DATABASE IF EXISTS greylag_test_values;
CREATE DATABASE greylag_test_values;
USE greylag_test_values;
CREATE VIEW server AS SELECT version() AS version;
CREATE TABLE e (id INT PRIMARY KEY, p ENUM('low', 'Med''ium', 'high'), s SET('z', 'a'), fine DECIMAL(65,30), clock TIME(3),
    score DOUBLE, name VARCHAR(20), j JSON);
INSERT INTO e VALUES (1, 'low', 'a', 123456789.5, '838:00:00', 0.1, 'PENELOPE', '{"a": 1}'),
    (2, 'high', 'z', -1e-30, '10:00:00.5', 2, 'Penelope', '{"a": 1.0}'), (3, 'Med''ium', 'a,z', 1e34, '-00:00:10', NULL, NULL, '2');
/*M! CREATE TABLE m (id INT, u UUID, ip INET6) */;
/*M! INSERT INTO m VALUES (1, 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '::10'), (2, NULL, '::9') */;
CREATE TABLE visits (id INT, ok BIT(1), seen DATETIME);
INSERT INTO visits VALUES (1, 1, '2024-01-01 10:00:00'), (2, 0, '9000-01-01'), (3, NULL, '2024-01-01 10:00:01');
/*!90000 CREATE TABLE vectors (v VECTOR(2)) */;
/*!90000 INSERT INTO vectors VALUES (STRING_TO_VECTOR('[1,2]')) */;
