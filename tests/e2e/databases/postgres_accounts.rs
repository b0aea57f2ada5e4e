//! Whole statements on PostgreSQL accounts with few rights or few connections, and behind PgBouncer.

use futures::future::try_join_all;
use greylag_node::demo::{Databases, DemoMesh, first_integer, texts};
use greylag_tests::binary;

use super::url;
use crate::membership::at;

const CLEAN: &str = "DROP SCHEMA IF EXISTS modest CASCADE; DROP ROLE IF EXISTS narrow, single, pooled";
const SETUP: &str = "CREATE SCHEMA modest; SET search_path = modest; \
    CREATE USER narrow PASSWORD 'p'; CREATE USER single PASSWORD 'p' CONNECTION LIMIT 1; CREATE USER pooled PASSWORD 'p'; \
    CREATE TABLE b AS SELECT id, 'v' || id AS v, 0 AS secret FROM generate_series(1, 200000) id; ANALYZE b; \
    CREATE TABLE t (v varchar) PARTITION BY LIST (v); CREATE TABLE t_all PARTITION OF t DEFAULT; \
    INSERT INTO t VALUES ('a'), ('b'); \
    CREATE FUNCTION never(varchar, varchar) RETURNS bool LANGUAGE sql AS 'SELECT false'; \
    CREATE OPERATOR = (FUNCTION = never, LEFTARG = varchar, RIGHTARG = varchar); \
    GRANT USAGE ON SCHEMA modest TO PUBLIC; GRANT SELECT ON t, t_all TO PUBLIC; \
    GRANT SELECT ON b TO single, pooled; GRANT SELECT (id, v) ON b TO narrow";

#[tokio::test(flavor = "multi_thread")]
async fn column_grants_one_connection_and_a_pooler_are_enough() -> anyhow::Result<()> {
    let direct = url("GREYLAG_TEST_POSTGRES_ADMIN_URL")?;
    let (admin, connection) = tokio_postgres::connect(&direct, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    admin.batch_execute(&format!("{CLEAN}; {SETUP}")).await?;
    let (dir, pooler) = (tempfile::tempdir()?, url("GREYLAG_TEST_PGBOUNCER_URL")?);
    let (mut mesh, _) = DemoMesh::start_of(dir.path(), 1, &Databases::default(), &binary()).await?;
    let connection = mesh.connection(0).await?;
    for (name, server, connections) in [("narrow", &direct, 8), ("single", &direct, 1), ("pooled", &pooler, 1)] {
        let (secret, file) = (dir.path().join(name), dir.path().join("source.yaml"));
        std::fs::write(&secret, format!("{server}?user={name}&password=p&options=-csearch_path%3Dmodest"))?;
        let options = format!("url: 'file:{}', schemas: modest, connections_max: {connections}", secret.display());
        std::fs::write(&file, format!("kind: Source\nname: {name}\nconnector: postgres\noptions: {{ {options} }}"))?;
        at(&mesh, &["apply", "-f", &file.to_string_lossy()]);
        mesh.wait_rows(&format!("SELECT v FROM {name}.t_all")).await?;
        let scan = format!("SELECT sum(length(md5(v))) FROM {name}.b");
        assert!(!texts(&connection.query(&format!("EXPLAIN {scan}")).await?, 1)?.concat().contains("ctid"));
        for (sql, expected) in [
            (scan, 6_400_000),
            (format!("SELECT count(*) FROM {name}.t WHERE v = 'a'"), 1),
            (format!("SELECT count(*) FROM {name}.t WHERE v IN ('a', 'b', 'c', 'd')"), 2),
        ] {
            assert_eq!(first_integer(&connection.query(&sql).await?), Some(expected), "{sql}");
        }
    }
    // Each holds a snapshot on the only connection of one source, and needs that of the other.
    let crossed = [("single", "pooled"), ("pooled", "single")].map(|(twice, once)| {
        format!(
            "SELECT count(*) FROM {once}.t x JOIN {twice}.t y ON md5(x.v) = md5(y.v) \
             JOIN {twice}.b z ON z.id = ascii(y.v) AND z.id < 100"
        )
    });
    for rows in try_join_all(crossed.iter().cycle().take(12).map(|sql| connection.query(sql))).await? {
        assert_eq!(first_integer(&rows), Some(2));
    }
    // A partition is no way around the policies of its table.
    let file = dir.path().join("policy.cedar");
    let forbid = r#"@id("no-a") forbid (principal, action, resource is Row in Table::"narrow.modest.t")
        when { resource has v && resource.v == "a" };"#;
    std::fs::write(&file, forbid)?;
    at(&mesh, &["apply", "-f", &file.to_string_lossy()]);
    assert_eq!(texts(&connection.query("SELECT v FROM narrow.t_all").await?, 0)?, ["b"]);
    drop(mesh);
    let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'pooled'";
    Ok(admin.batch_execute(&format!("{end}; {CLEAN}")).await?)
}
