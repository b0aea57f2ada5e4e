//! Shared by the end-to-end tests: the built binary, a mesh of real processes, and the command line.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "test code")]

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Output},
};

use greylag_node::demo::{Databases, DemoMesh, Placed, generate, split};
use tempfile::TempDir;

/// TPC-H scale factor.
pub const SCALE: f64 = 0.01;

/// The `greylag` binary of this build.
pub fn binary() -> PathBuf {
    let here = std::env::current_exe().unwrap();
    let binary = here.parent().and_then(Path::parent).unwrap().join("greylag");
    assert!(binary.is_file(), "{} is not built: cargo build --profile quick -p greylag", binary.display());
    binary
}

/// A mesh with the demo's data, in a folder that is removed when this is dropped.
pub struct Stage {
    pub mesh: DemoMesh,
    pub placed: Vec<Placed>,
    pub dir: TempDir,
}

impl Stage {
    pub async fn set(databases: &Databases) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let placed = place_tpch(dir.path(), databases).await?;
        let (mut mesh, _) = DemoMesh::start_of(dir.path(), 3, databases, &binary()).await?;
        mesh.apply(&placed).await?;
        Ok(Self { mesh, placed, dir })
    }
}

/// Writes the TPC-H tables to `dir` and to the databases, and returns their sources. The test may change the files.
pub async fn place_tpch(dir: &Path, databases: &Databases) -> anyhow::Result<Vec<Placed>> {
    let placed = split(dir, databases)?;
    if databases.postgres.is_none() && databases.mysql.is_none() {
        copy_shared_tpch(dir).await?;
    } else {
        generate(dir, &placed, databases, SCALE, |_, _| {}).await?;
    }
    Ok(placed)
}

/// Copies the files that the first test of this build has generated in the target folder. Each test may have a process
/// of its own, so a file lock guards them.
async fn copy_shared_tpch(dir: &Path) -> anyhow::Result<()> {
    let shared = binary().with_file_name("e2e-tpch");
    let lock = File::create(shared.with_extension("lock"))?;
    lock.lock()?;

    // The generator is part of the test binary. The stamp is written last, so it also shows that the files are whole.
    let test_binary = fs::metadata(std::env::current_exe()?)?;
    let build = format!("{} bytes, {:?}", test_binary.len(), test_binary.modified()?);
    let stamp = shared.join("stamp");
    let tables = shared.join("tables");
    if !fs::read_to_string(&stamp).is_ok_and(|stamped| stamped == build) {
        if shared.exists() {
            fs::remove_dir_all(&shared)?;
        }
        fs::create_dir_all(&tables)?;
        let databases = Databases::default();
        generate(&tables, &split(&tables, &databases)?, &databases, SCALE, |_, _| {}).await?;
        fs::write(&stamp, build)?;
    }
    Ok(copy_folder(&tables, dir)?)
}

fn copy_folder(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), copy)?;
        }
    }
    Ok(())
}

/// Runs `greylag` with these arguments, and returns its output and exit code.
pub fn greylag(arguments: &[&str]) -> Output {
    Command::new(binary()).args(arguments).output().unwrap()
}

/// Standard output of a command that must succeed.
pub fn stdout_of(output: &Output) -> String {
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "exit {:?}\n{out}\n{err}", output.status.code());
    out.into_owned()
}

/// Standard error of a command that must fail.
pub fn stderr_of_failure(output: &Output) -> String {
    assert!(!output.status.success(), "should have failed: {}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8_lossy(&output.stderr).into_owned()
}
