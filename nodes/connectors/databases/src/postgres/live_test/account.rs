//! The account's own settings and limits apply, and do not change what a sub-query means.

use arrow::datatypes::DataType;
use futures::future::join_all;
use greylag_ports::edge::Basis;
use greylag_protocol::{ErrorCode, messages::edge::Keyset};

use super::{
    connector,
    database::{Database, open, plan_basis, read, take_snapshot},
    query, schema_of,
};

const VIEWS: &str = r"
ALTER DATABASE account_views SET timezone = 'Europe/Berlin';
ALTER ROLE account_views SET DateStyle = 'German';
CREATE EXTENSION citext;
CREATE TABLE s AS SELECT timestamptz '2024-03-01 23:30+00' AS at;
CREATE VIEW days AS SELECT at::date::text FROM s;
CREATE FUNCTION cnt() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM s';
CREATE VIEW counted AS SELECT cnt()::text;
CREATE TABLE e (id text, c citext);
INSERT INTO e VALUES (1, 'Ann@Example.org'), (2, 'ann@example.org'), (3, 'bob@example.org');
CREATE FUNCTION same(a citext, b citext) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN a = b; END';
CREATE VIEW anns AS SELECT id FROM e WHERE same(c, 'ANN@example.org');
ALTER TABLE e ENABLE ROW LEVEL SECURITY;
CREATE POLICY p ON e USING (NOT same(c, 'ANN@example.org'));
CREATE TABLE tenants AS SELECT unnest(ARRAY['a', 'b']) AS t;
ALTER TABLE tenants ENABLE ROW LEVEL SECURITY;
CREATE POLICY p ON tenants USING (t = current_setting('app.tenant', true))";

#[tokio::test]
async fn views_and_policies_mean_what_they_mean_for_the_account() {
    let database = Database::create("account_views", "UTF8", VIEWS).await;
    for url in [&database.direct, &database.pooled] {
        let source = open(&format!("{url}options=-c%20app.tenant%3Da")).await;
        let basis = plan_basis(&source).await;
        let (shared, _held) = take_snapshot(&source, &basis).await;
        let unchanged = "SELECT current_query() WHERE 1 = 1";
        for (sql, expected) in [
            ("TABLE public.days", "02.03.2024"),
            ("TABLE public.counted", "1"),
            ("TABLE public.anns", "1,2"),
            ("SELECT id FROM public.e", "3"),
            ("TABLE public.tenants", "a"),
            (unchanged, unchanged),
        ] {
            assert_eq!(read(&source, sql, &basis).await.unwrap(), expected);
            assert_eq!(read(&source, sql, &shared).await.unwrap(), expected);
        }
        assert_eq!(read(&open(url).await, "TABLE public.tenants", &basis).await.unwrap(), "");
        let limited = open(&format!("{url}options=--statement-timeout%3D1s")).await;
        assert_eq!(read(&limited, "SELECT current_setting('statement_timeout')", &basis).await.unwrap(), "1s");
        let error = open(&format!("{url}options=-cwork_mem%3Dmuch")).await.ping().await.unwrap_err();
        assert!(error.code == ErrorCode::SourceRefused && error.message.contains("work_mem"), "{error}");
    }
}

const SHADOWS: &str = r#"
CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TABLE t (id int PRIMARY KEY, v varchar, m mood, d date, at timestamptz);
INSERT INTO t VALUES (1, 'a\"''', 'ok', '2024-03-01', '2024-03-01 23:30+00'), (2, 'b', 'sad', NULL, NULL);
CREATE TABLE date (); CREATE TABLE timestamptz (); CREATE TABLE pg_class ();
CREATE FUNCTION convert_to(varchar, text) RETURNS bytea LANGUAGE sql AS 'SELECT NULL::bytea';
CREATE AGGREGATE max(int) (SFUNC = int4smaller, STYPE = int);
DO $$ DECLARE kind text; sign text; BEGIN FOREACH kind IN ARRAY '{int,varchar,oid,name}'::text[] LOOP
    EXECUTE format('CREATE FUNCTION never(%s, %1$s) RETURNS bool LANGUAGE sql AS ''SELECT false''', kind);
    FOREACH sign IN ARRAY '{=,<>,<,~~,!~~}'::text[] LOOP
        EXECUTE format('CREATE OPERATOR %s (FUNCTION = never, LEFTARG = %s, RIGHTARG = %2$s)', sign, kind);
END LOOP; END LOOP; END $$;
ALTER ROLE account_shadows SET standard_conforming_strings = off;
ALTER ROLE account_shadows SET DateStyle = 'SQL, DMY';
ALTER ROLE account_shadows SET timezone = 'Asia/Tokyo'"#;

#[tokio::test]
async fn the_search_path_does_not_change_a_sub_query() {
    let database = Database::create("account_shadows", "UTF8", SHADOWS).await;
    for (url, path) in
        [(&database.direct, "public"), (&database.direct, "public,pg_catalog"), (&database.pooled, "public,pg_catalog")]
    {
        let source = open(&format!("{url}options=-csearch_path%3D{path}")).await;
        let (basis, _held) = take_snapshot(&source, &plan_basis(&source).await).await;
        for condition in [
            r#""id" = 1 AND (- "id") < 0 AND ("id" * -2) = -2"#,
            r#""id" IN (1, -3) AND "id" NOT IN (2, CAST(4 AS bigint))"#,
            r#""id" NOT IN (SELECT max("id") FROM "public"."t" HAVING count(*) = 2)"#,
            r#"("v" COLLATE "C") = E'a\\"''' AND "v" IN (E'a\\"''', 'NULL') AND "v" NOT IN ('b', '')"#,
            r#""v" LIKE 'a%' AND "v" NOT LIKE 'b%' AND "m" IN ('ok')"#,
            r#"convert_to("v", 'UTF8') < decode('62', 'hex')"#,
            r#""d" IN (DATE '2024-03-01') AND "at" = TIMESTAMPTZ '2024-03-01 23:30:00+00:00'"#,
        ] {
            let sql = format!(r#"SELECT CAST("id" AS text) FROM "public"."t" WHERE {condition}"#);
            assert_eq!(read(&source, &sql, &basis).await.unwrap(), "1", "{path}: {condition}");
        }
        let keyset = Keyset { schema: "public".into(), table: "t".into(), after: None };
        let keyed = source.query_by_key(query("SELECT id FROM t", schema_of(&[DataType::Int32])), keyset).await;
        assert!(keyed.unwrap().snapshot.is_some());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_connection_counts_and_few_are_enough() {
    let database = Database::create("account_limits", "UTF8", "CREATE TABLE t ()").await;
    for (role_limit, connections_max, most) in [(1, "1", 1), (1, "8", 1), (-1, "2", 2), (-1, "4", 4)] {
        database.await_backends("true", 0).await;
        database
            .admin
            .batch_execute(&format!("ALTER ROLE account_limits CONNECTION LIMIT {role_limit}"))
            .await
            .unwrap();
        let source = connector(&[("url", &database.direct), ("connections_max", connections_max)]).await.unwrap();
        source.ping().await.unwrap();
        let sql = format!(
            "SELECT (count(*) <= {most})::text FROM pg_stat_activity WHERE usename = user AND client_port IS NOT NULL"
        );
        join_all((0..8).map(|_| async {
            let (shared, _held) = take_snapshot(&source, &plan_basis(&source).await).await;
            let read_all = tokio::try_join!(read(&source, &sql, &shared), read(&source, &sql, &shared), source.ping());
            assert_eq!(read_all.unwrap(), ("true".into(), "true".into(), ()));
        }))
        .await;
        database.await_backends("(state <> 'idle' OR pid IN (SELECT pid FROM pg_locks))", 0).await;
    }
}

#[tokio::test]
async fn a_limit_that_the_application_shares_is_waited_for() {
    let database = Database::create("account_shared", "UTF8", "ALTER ROLE account_shared CONNECTION LIMIT 4").await;
    let _application = join_all((0..3).map(|_| super::admin(&database.direct))).await;
    let source = open(&database.direct).await;
    let basis = Basis::default();
    source.ping().await.unwrap();
    for answer in join_all((0..4).map(|_| read(&source, "SELECT 'x'", &basis))).await {
        assert_eq!(answer.unwrap(), "x");
    }
    let (shared, _held) = take_snapshot(&source, &basis).await;
    assert_eq!(read(&source, "SELECT 'x'", &shared).await.unwrap(), "x");
    let error = open(&database.direct).await.ping().await.unwrap_err();
    assert!(error.code == ErrorCode::SourceBusy && error.message.contains("too many connections"), "{error}");
}
