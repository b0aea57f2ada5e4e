//! Tables that are large enough to be read in parts, and for statements to run beside them.

use std::{path::Path, sync::Arc};

use anyhow::Context;
use arrow::{
    array::{ArrayRef, AsArray, Int64Array, RecordBatch, StringArray},
    datatypes::Int64Type,
};
use futures::TryStreamExt;
use greylag_node::{
    demo::{Databases, DemoMesh, Placed, first_integer, texts},
    tpch::write_parquet,
};
use greylag_protocol::{SourceName, state::SourceSpec};
use greylag_tests::binary;

/// Of the table `large`, with a column `id` from 0 and a column `pad` of 200 bytes: more than all buffers hold.
pub const ROWS: i64 = 600_000;
const EXTRACT: &str = "SELECT id, pad FROM large";

/// Three nodes, two of which have an edge of the table's source. Returns the position of the third too.
pub async fn mesh(
    dir: &Path,
    databases: &Databases,
    kind: &str,
    options: &[(&str, &str)],
) -> anyhow::Result<(DemoMesh, usize)> {
    let (mut mesh, _) = DemoMesh::start_of(dir, 3, databases, &binary()).await?;
    let options = options.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    let spec = SourceSpec { name: SourceName::new("far")?, kind: kind.into(), options, labels: [].into(), replicas: 2 };
    mesh.apply(&[Placed { spec, tables: vec!["large"] }]).await?;
    let third = "SELECT min(name) FROM system.nodes WHERE id NOT IN \
        (SELECT node FROM system.roles WHERE role = 'edge/far' AND held) HAVING count(*) = 1";
    let third = position(&mut mesh, third).await?;
    mesh.wait_rows_at(third, "SELECT id FROM large LIMIT 1").await?;
    Ok((mesh, third))
}

/// Of the node whose name a statement returns.
async fn position(mesh: &mut DemoMesh, sql: &str) -> anyhow::Result<usize> {
    let name = texts(&mesh.wait_rows(sql).await?, 0)?.remove(0);
    mesh.processes.iter().position(|process| process.config.name == name).context("no such node")
}

/// Reads the table at the third node, and kills an edge in the middle: the one that holds the snapshot, if there is one.
pub async fn extract_through_a_kill(mesh: &mut DemoMesh, third: usize) -> anyhow::Result<()> {
    let connection = mesh.connection(third).await?;
    let explained = texts(&connection.query(&format!("EXPLAIN {EXTRACT}")).await?, 1)?;
    let has_parts = explained.iter().any(|line| line.contains("/* part 2 of"));
    assert_eq!(has_parts, std::thread::available_parallelism()?.get() > 1, "{explained:?}");
    let first_edge = "SELECT n.name FROM system.nodes n JOIN system.roles r ON r.node = n.id \
        WHERE r.role = 'edge/far' AND r.held ORDER BY n.id";
    let mut victim = Some(position(mesh, first_edge).await?);
    let (mut batches, mut ids) = (connection.stream(EXTRACT).await?.1, Vec::new());
    while let Some(batch) = batches.try_next().await? {
        ids.extend_from_slice(batch.column(0).as_primitive::<Int64Type>().values());
        if let Some(victim) = victim.take_if(|_| ids.len() as i64 > ROWS / 5) {
            mesh.processes[victim].kill()?;
        }
    }
    ids.sort_unstable();
    assert!(ids.into_iter().eq(0..ROWS), "rows were lost or doubled");
    Ok(())
}

async fn over_files(dir: &Path) -> anyhow::Result<(DemoMesh, usize)> {
    let lake = dir.join("lake");
    std::fs::create_dir(&lake)?;
    for (name, ids) in [("a", 0..ROWS / 3), ("b", ROWS / 3..ROWS / 2), ("c", ROWS / 2..ROWS)] {
        let pad: ArrayRef = Arc::new(StringArray::from_iter_values(ids.clone().map(|id| format!("{id:200}"))));
        let ids: ArrayRef = Arc::new(Int64Array::from_iter_values(ids));
        write_parquet(&lake, name, &[RecordBatch::try_from_iter([("id", ids), ("pad", pad)])?])?;
    }
    mesh(dir, &Databases::default(), "files", &[("path", &lake.to_string_lossy()), ("table", "large")]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_of_files_go_on_at_another_edge() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (mut mesh, third) = over_files(dir.path()).await?;
    extract_through_a_kill(&mut mesh, third).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_runs_beside_its_largest_source_also_when_its_files_have_changed() -> anyhow::Result<()> {
    const JOIN: &str = "SELECT count(pad) FROM large JOIN generate_series(0, 9) AS digits(n) ON id % 100 = n";
    const MOVED: &str = "SELECT state FROM system.subqueries WHERE sql = '(the whole statement)'";
    let dir = tempfile::tempdir()?;
    let (mesh, third) = over_files(dir.path()).await?;
    let connection = mesh.connection(third).await?;
    assert_eq!(first_integer(&connection.query(JOIN).await?), Some(ROWS / 10));
    assert_eq!(texts(&connection.query(MOVED).await?, 0)?.len(), 1);
    // The parts of the plan are those of other files now.
    std::fs::copy(dir.path().join("lake/c.parquet"), dir.path().join("lake/a.parquet"))?;
    assert_eq!(first_integer(&connection.query(JOIN).await?), Some((ROWS + ROWS / 6) / 10));
    Ok(())
}
