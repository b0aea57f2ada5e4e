//! Programs written against earlier releases keep working, and today's client works with nodes of other releases.

mod admin;
mod backup;
mod built;
mod columns;
mod kept_files;
mod other_nodes;
mod replay;
mod source;

use greylag_node::demo::{Databases, DemoMesh};
use greylag_tests::{binary, greylag, stdout_of};
use tempfile::TempDir;

/// More rows than the buffers between a node and its client hold.
const MANY_ROWS: i64 = 2_000_000;

fn select_many_rows() -> String {
    format!("SELECT n FROM generate_series(1, {MANY_ROWS}) AS t(n)")
}

/// Nodes of this build.
struct Nodes {
    mesh: DemoMesh,
    /// The first node's gateway.
    server: String,
    /// An administrator's.
    token: String,
    dir: TempDir,
}

impl Nodes {
    async fn start(count: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (mesh, _) = DemoMesh::start_of(dir.path(), count, &Databases::default(), &binary()).await.unwrap();
        Self { server: mesh.gateway(0).unwrap(), token: mesh.token().unwrap(), mesh, dir }
    }

    /// Runs today's command line as an administrator.
    fn run_command(&self, arguments: &[&str]) -> String {
        stdout_of(&greylag(&[arguments, &["--server", &self.server, "--token", &self.token]].concat()))
    }

    fn create_key(&self, arguments: &[&str]) -> String {
        let created = self.run_command(&[&["key", "create"], arguments].concat());
        created.split_whitespace().find(|word| word.starts_with("glk_")).unwrap().to_owned()
    }
}
