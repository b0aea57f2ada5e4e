//! docs/chaos.md on three nodes, of which the first allows no faults, and a restricted edge.

use std::{
    fs,
    path::Path,
    process::{Child, Command},
    time::Instant,
};

use greylag_config::{Audit, AuditMode, NodeConfig};
use greylag_tests::{binary, stderr_of_failure, stdout_of};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tempfile::NamedTempFile;

use super::{Machine, assert_contains, load_preset, pick_address, start_alone, wait_for_three_voters, wait_until};

const PAGE: &str = include_str!("../../../docs/chaos.md");
const DELAY: &str = "--only delay-edge --nodes edge --delay 5s";
const DROP: &str = "--only drop-link --nodes rack-a2,rack-a3";
const HASTY: &str = "echo 'SET greylag.timeout_ms = 1000; SELECT id FROM items;' | greylag sql";

/// The command in the background, with one fault that would outlast the test.
struct Experiment(Child, NamedTempFile);

impl Experiment {
    fn start_at(machine: &Machine, flags: &str) -> Self {
        let (output, mut command) = (NamedTempFile::new().unwrap(), Command::new(binary()));
        command.args(format!("chaos --faults 1 --duration 5m --hold 5m {flags}").split(' '));
        command.stdout(output.as_file().try_clone().unwrap()).stderr(output.as_file().try_clone().unwrap());
        Self(command.env("GREYLAG_CONFIG", machine.locate("toml")).spawn().unwrap(), output)
    }

    fn inject_at(machine: &Machine, flags: &str) -> Self {
        wait_for_plan(machine, flags, "fault 1");
        let experiment = Self::start_at(machine, flags);
        wait_until(|| experiment.read_output().contains("fault 1"));
        experiment
    }

    fn read_output(&self) -> String {
        fs::read_to_string(self.1.path()).unwrap()
    }

    #[track_caller]
    fn expect_end(mut self, status: i32, text: &str) {
        wait_until(|| self.0.try_wait().unwrap().is_some());
        assert_contains(&self.read_output(), text);
        assert_eq!(self.0.wait().unwrap().code(), Some(status));
    }
}

impl Drop for Experiment {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
        print!("{}", self.read_output());
    }
}

#[track_caller]
fn wait_for_plan(machine: &Machine, flags: &str, text: &str) {
    let command = format!("greylag chaos --dry-run {flags}");
    wait_until(|| String::from_utf8_lossy(&machine.run(&command).stdout).contains(text));
}

#[track_caller]
fn expect_refusal(machine: &Machine, flags: &str, text: &str) {
    assert_contains(&stderr_of_failure(&machine.run(&format!("greylag chaos {flags}"))), text);
}

fn form_mesh(dir: &Path) -> [Machine; 4] {
    let seeds = [(); 3].map(|()| pick_address());
    let allowing: NodeConfig =
        toml::from_str(PAGE.split("```").find_map(|part| part.strip_prefix("toml")).unwrap()).unwrap();
    let mut mesh = [0, 1, 2, 3].map(|index| {
        let mut config = match seeds.get(index) {
            Some(seed) => {
                NodeConfig { listen: *seed, ..load_preset("rack.toml", dir, &format!("rack-a{}", index + 1), &seeds) }
            }
            None => load_preset("edge.toml", dir, "edge", &seeds),
        };
        config.chaos.allow |= index > 0 && allowing.chaos.allow;
        config.labels.insert("stock".into(), ["far", "near"][index % 2].into());
        Machine::new(config)
    });
    let token = mesh[0].follow_page("echo \"gl1");
    mesh[..3].iter_mut().for_each(|machine| machine.start_with_token(&token));
    wait_for_three_voters(&mesh[..3]);
    let token = stdout_of(&mesh[0].run("greylag token create --role edge:orders --role edge:stock"));
    mesh[3].start_with_token(&token);
    mesh[0].declare_orders("customer-7");
    mesh[1].wait_for_value("SELECT count(*) FROM items", "2");
    mesh
}

fn follow_example(first: &Machine) {
    let mut outputs = PAGE.lines().filter(|line| line.starts_with("greylag ")).map(|line| stdout_of(&first.run(line)));
    let [plan, run, audit] = [(); 3].map(|()| outputs.next().unwrap());
    println!("{plan}{run}{audit}");
    assert_contains(&plan, "excluded: rack-a1: its configuration does not set");
    assert_contains(&run, "3 injected, 3 recovered");
    assert!(!run.contains("rack-a1") && audit.contains("start chaos"));
    first.wait_for_value("SELECT count(*) FROM system.audit WHERE statement ~ '^seed 7[:,]'", "5");
    stdout_of(&first.run("greylag chaos --only restart-role --nodes rack-a2 --faults 1"));
    first.wait_for_value("SELECT max(restarts) > 0 FROM system.actors", "true");

    expect_refusal(first, "--nodes rack-a1", "GL4020");
    expect_refusal(first, "--nodes edge --only restart-role", "no other healthy node serves `edge/orders`");
    expect_refusal(first, "--nodes edge,rack-a2 --only drop-link", "GL4022");
}

fn exceed_error_limit(first: &Machine, second: &Machine) {
    let experiment = Experiment::inject_at(first, &format!("{DELAY} --error-limit 1"));
    assert_contains(&stderr_of_failure(&second.run("greylag sql -c 'SELECT wrong'")), "GL1003");
    for machine in [second, first] {
        assert_contains(&stderr_of_failure(&machine.run(HASTY)), "GL5002");
    }
    experiment.expect_end(1, "GL4023: 2 of ");
    wait_until(|| second.run(HASTY).status.success());
}

fn start_two_at_once([first, second, third, _]: &[Machine; 4]) {
    let mut both = [first, second].map(|machine| Experiment::start_at(machine, DELAY));
    wait_until(|| both.iter().any(|experiment| experiment.read_output().contains("fault 1")));
    both.sort_by_key(|experiment| experiment.read_output().contains("fault 1"));
    let [loser, winner] = both;
    loser.expect_end(1, "GL4021");
    assert_contains(&stdout_of(&third.run("greylag chaos --stop")), "is stopped");
    winner.expect_end(130, "stopped by an administrator");
}

fn kill_caller(first: &Machine) {
    drop(Experiment::inject_at(first, DELAY));
    first.wait_for_value("SELECT count(*) FROM system.audit WHERE statement LIKE '%caller was gone%'", "1");
    wait_until(|| first.run(HASTY).status.success());
}

/// The source `stock` has edges on the second node and on the restricted one.
fn lose_spare_edge(first: &Machine, edge: &mut Machine) {
    let options = format!("options:\n  path: {}", first.locate("lake").display());
    let yaml = format!("kind: Source\nname: stock\nconnector: files\nreplicas: 2\n{options}\nlabels:\n  stock: near");
    stdout_of(&first.run(&format!("echo '{yaml}' | greylag apply -f -")));
    wait_for_plan(first, "--only restart-role --nodes edge", "fault 1: restart edge/stock");
    let experiment = Experiment::inject_at(first, DROP);
    edge.0.kill().unwrap();
    wait_until(|| experiment.read_output().contains("faults lifted"));
    experiment.expect_end(0, "1 recovered");
    expect_refusal(first, DROP, "GL4022");
    stdout_of(&first.run("greylag drop source stock"));
}

fn interrupt_caller(first: &Machine) {
    let experiment = Experiment::inject_at(first, DROP);
    wait_for_plan(first, DROP, "it is down");
    kill(Pid::from_raw(experiment.0.id().cast_signed()), Signal::SIGINT).unwrap();
    experiment.expect_end(130, "1 injected, 1 recovered");
}

/// The other two have a majority only once their link is back.
fn kill_driver(first: &mut Machine, second: &Machine) {
    let experiment = Experiment::inject_at(first, DROP);
    first.0.kill().unwrap();
    let killed = Instant::now();
    experiment.expect_end(1, "lost contact");
    wait_until(|| second.run("greylag chaos --only restart-role --faults 1").status.success());
    println!("the next experiment had completed after {:?}", killed.elapsed());
}

#[test]
fn experiments_keep_to_their_guards_and_leave_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let mut mesh = form_mesh(dir.path());
    start_two_at_once(&mesh);
    let [first, second, _, edge] = &mut mesh;
    exceed_error_limit(first, second);
    follow_example(first);
    kill_caller(first);
    lose_spare_edge(first, edge);
    interrupt_caller(first);
    kill_driver(first, second);
}

#[test]
fn experiments_need_an_administrator_an_audit_log_and_a_valid_budget() {
    let dir = tempfile::tempdir().unwrap();
    let machine = start_alone(dir.path(), Audit { mode: AuditMode::Off, ..Audit::default() });
    let key = stdout_of(&machine.run("greylag key create user:clerk --scope manage"));
    for flag in ["", "--dry-run", "--stop"] {
        expect_refusal(&machine, &format!("{flag} --token {key}"), "GL2003");
    }
    expect_refusal(&machine, "", "`audit.mode` is `off`");
    expect_refusal(&machine, "--dry-run --delay 6s", "between 1 and 5000 ms");
    expect_refusal(&machine, "--dry-run --nodes nobody", "no member has the name");
    expect_refusal(&machine, "--hold 3", "and a unit");
    assert_contains(&stdout_of(&machine.run("greylag chaos --stop")), "no experiment");
}
