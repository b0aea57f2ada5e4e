//! `greylag sql --local`: results without a server, and nothing left behind however it ends.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    os::unix::process::ExitStatusExt,
    path::Path,
    process::{Child, Command, Output, Stdio},
};

use greylag_tests::{binary, stderr_of_failure, stdout_of};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

/// A working folder with `orders.csv`, and an empty one for home and temporary files.
struct Folders {
    work: tempfile::TempDir,
    home: tempfile::TempDir,
}

impl Folders {
    fn create() -> Self {
        let (work, home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(work.path().join("orders.csv"), "id,note\n-1,=A1\n2,\"\"\n3,\n").unwrap();
        Self { work, home }
    }

    fn prepare(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.work.path()).env("HOME", self.home.path()).env("TMPDIR", self.home.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn spawn(&self, arguments: &[&str]) -> Child {
        self.prepare(&binary()).args(["sql", "--local"]).args(arguments).spawn().unwrap()
    }

    fn run(&self, arguments: &[&str]) -> Output {
        let before = count_entries(self.work.path());
        let output = self.spawn(arguments).wait_with_output().unwrap();
        assert_eq!((count_entries(self.work.path()), count_entries(self.home.path())), (before, 0), "{arguments:?}");
        output
    }

    /// Returns once it is writing more than its pipe holds.
    fn spawn_blocked(&self) -> Child {
        let sql = "SELECT repeat('x', 1000000) AS x FROM orders";
        let mut child = self.spawn(&["orders.csv", "--format", "csv", "-c", sql]);
        let mut header = String::new();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut header).unwrap();
        assert_eq!(header, "x\n");
        child
    }
}

fn count_entries(folder: &Path) -> usize {
    fs::read_dir(folder).unwrap().count()
}

#[test]
fn files_are_queried_quietly_by_their_bare_names() {
    let folders = Folders::create();
    let run = |format| folders.run(&["orders.csv", "--format", format, "-c", "SELECT * FROM orders ORDER BY id"]);
    let output = run("csv");
    assert_eq!((stdout_of(&output).as_str(), &output.stderr[..]), ("id,note\n-1,=A1\n2,\"\"\n3,\n", &b""[..]));
    assert_eq!(stdout_of(&run("spreadsheet")), "id,note\n-1,\"'=A1\"\n2,\"\"\n3,\n");

    fs::create_dir(folders.work.path().join("lake")).unwrap();
    fs::write(folders.work.path().join("lake/names.csv"), "2|Ada\n").unwrap();
    let options = ["--option", "lake.delimiter=|", "--option", "lake.header=false", "--format", "csv"];
    let mut child = folders.spawn(&[&["orders.csv", "lake/*.csv"], &options[..]].concat());
    let script = "SET greylag.delivery = spooled; SHOW greylag.delivery; SELECT count(*) AS n FROM orders, names";
    child.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
    assert_eq!(stdout_of(&child.wait_with_output().unwrap()), "greylag.delivery\nspooled\nn\n3\n");
}

#[test]
fn errors_are_named_and_escaped() {
    let folders = Folders::create();
    fs::write(folders.work.path().join("broken.db"), b"SQLite format 3\0 and nothing else").unwrap();
    for (arguments, message) in [
        (&["gone.csv"][..], "`gone.csv`: No such file"),
        (&["broken.db"], "source `broken`"),
        (&["orders.csv", "--option", "delimter=;"], "did you mean `delimiter`?"),
        (&["orders.csv", "--server", "127.0.0.1:1"], "exclude each other"),
        (&["orders.csv", "-c", "SELECT * FROM \"\u{1b}[2J\""], r"\x1B[2J"),
        (&["postgres://u:hunter2@127.0.0.1:1/shop?unknown=1"], "source `postgres`"),
    ] {
        let said = stderr_of_failure(&folders.run(arguments));
        assert!(said.contains(message) && !said.contains("hunter2") && !said.contains('\u{1b}'), "{said}");
    }
}

#[test]
fn signals_leave_nothing_behind() {
    let folders = Folders::create();
    for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGKILL] {
        let mut child = folders.spawn_blocked();
        kill(Pid::from_raw(child.id() as i32), signal).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(signal as i32));
        assert_eq!(count_entries(folders.home.path()), usize::from(signal == Signal::SIGKILL), "{signal}");
    }
    // The next command deletes the empty folder of the killed one.
    stdout_of(&folders.run(&["orders.csv", "-c", "SELECT 1"]));
    let mut child = folders.spawn_blocked();
    drop(child.stdout.take());
    assert_eq!((child.wait().unwrap().code(), count_entries(folders.home.path())), (Some(141), 0));
}

#[cfg(target_os = "linux")]
#[test]
fn no_port_is_opened() {
    let folders = Folders::create();
    let mut child = folders.spawn_blocked();
    let links = fs::read_dir(format!("/proc/{}/fd", child.id())).unwrap();
    let links: Vec<_> = links.filter_map(|entry| fs::read_link(entry.unwrap().path()).ok()).collect();
    let tables = ["tcp", "tcp6", "udp", "udp6"].map(|name| fs::read_to_string(format!("/proc/net/{name}")));
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(!links.is_empty());
    for inode in tables.iter().flatten().flat_map(|table| table.lines()).filter_map(|l| l.split_whitespace().nth(9)) {
        assert!(!links.contains(&format!("socket:[{inode}]").into()), "{links:?}");
    }
}

#[test]
fn the_manuals_examples_work() {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/command-line.md")).unwrap();
    let blocks = page.split("<!-- tested -->\n```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let script = format!("set -euo pipefail\n{}", blocks.collect::<String>());
    let path = format!("{}:{}", binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
    let output = Folders::create().prepare("bash".as_ref()).args(["-c", &script]).env("PATH", path).output().unwrap();
    assert!(stdout_of(&output).contains("Ada"));
}
