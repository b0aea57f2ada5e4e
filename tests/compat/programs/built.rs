//! The built command lines of earlier releases at today's nodes. `GREYLAG_TEST_OLD_BINARIES` has their paths, separated
//! by colons.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use greylag_tests::stdout_of;

use super::{MANY_ROWS, Nodes, backup::restore_backup, select_many_rows};

/// Arguments, separated by `|`, and a part of the output.
const COMMANDS: &[(&str, &str)] = &[
    ("apply|--dry-run|-f|governance.yaml|-f|policies.cedar", "would be"),
    ("apply|-f|governance.yaml|-f|policies.cedar", "applied"),
    ("apply|--dry-run|-f|governance.yaml|-f|policies.cedar", "unchanged"),
    ("status|--format|json", "\"door\""),
    ("sql|-c|SELECT door, healing_us FROM system.queries", "flight"),
    ("policy|list", "admins-read"),
    ("policy|show|admins-read", "permit"),
    ("policy|why|--as|user:ada|--role|admin|SELECT * FROM system.nodes", "admins-read"),
    ("drop|policy|everyone-lists-tables", ""),
    ("key|create|user:ada|--scope|query", "glk_"),
    ("key|list", "ada"),
    ("token|create", "gl1."),
    ("register|add|visits|7", "7"),
];

fn prepare_command(binary: &Path, nodes: &Nodes, arguments: &str) -> Command {
    let mut command = Command::new(binary);
    command.args(arguments.split('|')).args(["--server", &nodes.server, "--token", &nodes.token]);
    command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../config/clinic"));
    command
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries of earlier releases"]
async fn built_clients_run_their_commands_and_survive_their_gateway() {
    for binary in std::env::split_paths(&std::env::var_os("GREYLAG_TEST_OLD_BINARIES").unwrap()) {
        let mut nodes = Nodes::start(3).await;
        let run = |arguments: &str| stdout_of(&prepare_command(&binary, &nodes, arguments).output().unwrap());
        for (arguments, expected) in COMMANDS {
            let output = run(arguments);
            assert!(output.contains(expected), "{} {arguments}: {output}", binary.display());
        }
        // The command line of c2e87b9 reads only backups of its own format.
        if binary.to_string_lossy().contains("3b136f7") {
            let backup = nodes.dir.path().join("backup");
            assert!(run(&format!("snapshot|save|{}", backup.display())).contains("3 members"));
            restore_backup(&backup);
        }
        let job = run("job|submit|-c|SELECT 7 AS n");
        assert_eq!(run(&format!("job|fetch|{}|--format|csv", job.trim())), "n\n7\n");

        let arguments = format!("sql|--format|csv|-c|{}", select_many_rows());
        let mut client = prepare_command(&binary, &nodes, &arguments).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(client.stdout.take().unwrap()).lines().skip(1);
        let mut numbers = lines.map(|line| line.unwrap().parse::<i64>().unwrap());
        assert_eq!(numbers.next(), Some(1));
        nodes.mesh.processes[0].kill().unwrap();
        assert!(numbers.eq(2..=MANY_ROWS), "{}", binary.display());
        assert!(client.wait().unwrap().success());
    }
}
