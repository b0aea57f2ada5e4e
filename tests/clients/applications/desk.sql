-- A help desk, with the types and keys that applications have. The mesh shows `people` as "desk.people".
DROP SCHEMA IF EXISTS desk, people CASCADE;
CREATE SCHEMA desk;
CREATE SCHEMA people;

CREATE TABLE people.agents (id integer PRIMARY KEY, name text NOT NULL);
INSERT INTO people.agents VALUES (1, 'Ada'), (2, 'Ben');

CREATE TABLE desk.queues (region text, number integer, title varchar(40) NOT NULL, PRIMARY KEY (region, number));
INSERT INTO desk.queues VALUES ('north', 1, 'Printers'), ('south', 1, 'Mail');

CREATE TYPE desk.level AS ENUM ('low', 'medium', 'high');
CREATE TABLE desk.tickets (
    id integer PRIMARY KEY, parent integer REFERENCES desk.tickets, opened timestamptz, closed timestamptz,
    spent interval, urgency desk.level, cost numeric, doc jsonb, labels text[], code uuid NOT NULL, scores integer[],
    agent integer REFERENCES people.agents ON DELETE SET NULL, queue integer, region text,
    -- The key's columns have another order than in the table.
    FOREIGN KEY (region, queue) REFERENCES desk.queues ON UPDATE CASCADE);
INSERT INTO desk.tickets VALUES
    (1, NULL, '2025-04-30 22:30Z', '2025-05-03 01:00:00.5Z', '50 hours', 'low', 2.5, '{"n": 8, "to": ["x"]}', '{a,b}',
        '11111111-1111-4111-8111-111111111111', '{1,2}', 1, 1, 'north'),
    (2, 1, '2025-05-02 09:45Z', '2025-05-02 10:00Z', '2 days', 'high', 4, '{"n": 12}', '{c}',
        'abcdef22-2222-4222-8222-222222222222', '{3}', 2, 1, 'south'),
    (3, 1, '2025-12-31 23:30Z', NULL, NULL, NULL, NULL, '{"n": null, "by": {"name": "Ada", "vip": true}}', '{}',
        '33333333-3333-4333-8333-333333333333', NULL, NULL, NULL, NULL);

CREATE TABLE desk.replies (
    id bigint PRIMARY KEY, ticket_id integer NOT NULL REFERENCES desk.tickets ON DELETE CASCADE, body text,
    minutes numeric(6,2), day date);
INSERT INTO desk.replies VALUES
    (1, 1, 'Restarted', 1.5, '2025-05-01'), (2, 1, 'It''s 100% fine', 20, '2025-05-02'), (3, 2, NULL, NULL, NULL);
ANALYZE people.agents, desk.queues, desk.tickets, desk.replies;
