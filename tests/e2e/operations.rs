//! The procedures of docs/operations.md, with its commands, on processes that are configured from the presets.

mod chaos;
mod simulation;
mod upgrades;

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Output},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use greylag_cluster::{Environment, Mesh, MeshStart, environment::Clock};
use greylag_config::NodeConfig;
use greylag_node::{
    admin_token::{self, ADMIN_TOKEN_FILE, OwnToken},
    demo::{NodeProcess, free_port},
};
use greylag_tests::{binary, stderr_of_failure, stdout_of};

const PAGE: &str = include_str!("../../docs/operations.md");
const PATIENCE: Duration = Duration::from_secs(60);
const DAY_MS: u64 = 86_400_000;

#[track_caller]
pub fn wait_until(mut holds: impl FnMut() -> bool) {
    let since = Instant::now();
    while !holds() {
        assert!(since.elapsed() < PATIENCE, "timed out");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no `{part}` in:\n{text}");
}

fn pick_address() -> SocketAddr {
    ([127, 0, 0, 1], free_port().unwrap()).into()
}

/// A preset with its addresses on loopback and its files in `dir`.
fn load_preset(preset: &str, dir: &Path, name: &str, seeds: &[SocketAddr]) -> NodeConfig {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../config/presets").join(preset);
    NodeConfig {
        name: name.into(),
        data_dir: dir.join(name),
        listen: pick_address(),
        advertise: None,
        seeds: seeds.iter().map(ToString::to_string).collect(),
        join_token: Some(format!("file:{}", dir.join(name).with_extension("token").display())),
        flight: pick_address().into(),
        http: pick_address().into(),
        ..greylag_config::load(Some(&file), [], &[]).unwrap().config
    }
}

/// A node, and a shell on its machine.
struct Machine(NodeProcess);

impl Machine {
    fn new(config: NodeConfig) -> Self {
        let of_kubernetes = vec![("GREYLAG_SERVICE_HOST".to_owned(), "127.0.0.1".to_owned())];
        Self(NodeProcess::prepare(config, &binary()).unwrap().with_environment(of_kubernetes))
    }

    fn locate(&self, extension: &str) -> PathBuf {
        self.0.config.data_dir.with_extension(extension)
    }

    fn start_with_token(&mut self, token: &str) {
        fs::write(self.locate("token"), token).unwrap();
        self.restart();
    }

    fn restart(&mut self) {
        self.0.kill().unwrap();
        self.0.start().unwrap();
    }

    fn run(&self, command: &str) -> Output {
        let path = format!("{}:{}", binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("bash");
        shell.args(["-c", command]).current_dir(self.0.config.data_dir.parent().unwrap());
        shell.env("PATH", path).env("GREYLAG_CONFIG", self.locate("toml")).output().unwrap()
    }

    /// Runs the first command of the page that begins like this, and returns its output.
    fn follow_page(&self, beginning: &str) -> String {
        stdout_of(&self.run(PAGE.split(['\n', '`']).find(|part| part.starts_with(beginning)).unwrap()))
    }

    #[track_caller]
    fn wait_for_value(&self, sql: &str, value: &str) {
        let command = format!("greylag sql --format csv -c \"{sql}\"");
        wait_until(|| String::from_utf8_lossy(&self.run(&command).stdout).lines().nth(1) == Some(value));
    }

    /// Declares the source `orders`, with two rows in the table `items`, for the nodes of a site.
    fn declare_orders(&self, site: &str) {
        let lake = self.locate("lake");
        fs::create_dir(&lake).unwrap();
        fs::write(lake.join("items.csv"), "id\n1\n2\n").unwrap();
        let yaml = format!(
            "kind: Source\nname: orders\nconnector: files\noptions:\n  path: {}\nlabels:\n  site: {site}",
            lake.display()
        );
        stdout_of(&self.run(&format!("echo '{yaml}' | greylag apply -f -")));
        self.wait_for_value("SELECT count(*) FROM items", "2");
    }
}

fn wait_for_three_voters(rack: &[Machine]) {
    for machine in rack {
        machine.wait_for_value("SELECT count(*) FROM system.nodes WHERE voter AND status = 'up'", "3");
    }
}

fn form_rack(dir: &Path) -> [Machine; 3] {
    let seeds = [(); 3].map(|()| pick_address());
    let mut rack = [0, 1, 2].map(|index| {
        let preset = load_preset("rack.toml", dir, &format!("rack-a{}", index + 1), &seeds);
        Machine::new(NodeConfig { listen: seeds[index], ..preset })
    });
    let token = rack[0].follow_page("echo \"gl1");
    rack[0].start_with_token(&token);
    wait_until(|| stderr_of_failure(&rack[0].run("greylag status")).contains("the mesh is still forming"));
    rack[1..].iter_mut().for_each(|machine| machine.start_with_token(&token));
    wait_for_three_voters(&rack);
    rack
}

fn start_alone(dir: &Path, audit: greylag_config::Audit) -> Machine {
    let preset = load_preset("rack.toml", dir, "alone", &[]);
    let mut machine = Machine::new(NodeConfig { expect: 1, join_token: None, audit, ..preset });
    machine.restart();
    machine.wait_for_value("SELECT 1", "1");
    machine
}

#[test]
fn nodes_are_maintained_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let [first, mut second, mut third] = form_rack(dir.path());
    first.follow_page("greylag node drain");
    fs::remove_file(second.locate("token")).unwrap();
    second.restart();
    wait_until(|| second.run("greylag status").status.success());
    assert_contains(&second.follow_page("greylag status"), "it is draining until");
    let json = stdout_of(&second.run("greylag status --format json"));
    assert_eq!(json.lines().map(serde_json::from_str::<serde_json::Value>).map(Result::unwrap).count(), 3);
    second.follow_page("greylag node undrain");
    second.wait_for_value("SELECT 1", "1");
    let url = format!("http://{}/v1/nodes/rack-a2/roles", second.0.config.http.listen.unwrap());
    let roles = second.run(&format!("curl -s --noproxy '*' --oauth2-bearer $(cat rack-a2/admin.token) {url}"));
    assert_contains(&stdout_of(&roles), "coordinator");
    assert_contains(&stderr_of_failure(&first.run("greylag node drain rack-a9")), "no member has the name");

    let mut twin =
        Machine::new(load_preset("edge.toml", &dir.path().join("twin"), "rack-a2", &[first.0.config.listen]));
    twin.start_with_token(&first.follow_page("greylag token create --role"));
    first.wait_for_value("SELECT count(*) FROM system.nodes", "4");
    assert_contains(&stderr_of_failure(&first.run("greylag node remove rack-a2")), "several members");
    first.follow_page("greylag node remove");
    wait_until(|| third.0.ended().is_some());
}

#[test]
fn a_lost_majority_is_explained_and_recovered_from_one_disk() {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = form_rack(dir.path());
    let mut edge = Machine::new(load_preset("edge.toml", dir.path(), "edge", &[rack[0].0.config.listen]));
    edge.start_with_token(&rack[0].follow_page("greylag token create --role"));
    let created = rack[0].follow_page("greylag key create");
    let key = created.split_whitespace().find(|word| word.starts_with("glk_")).unwrap();
    rack[0].declare_orders("customer-7");

    let refusal = |machine: &Machine| stderr_of_failure(&machine.run("greylag node recover --yes"));
    assert_contains(&refusal(&rack[0]), "its node is running");
    rack[0].0.kill().unwrap();
    assert_contains(&refusal(&rack[0]), "nodes of this mesh are running");
    rack.iter_mut().chain([&mut edge]).for_each(|machine| machine.0.kill().unwrap());
    assert_contains(&refusal(&edge), "a restricted edge");
    assert_contains(&stderr_of_failure(&rack[0].run("greylag node recover")), "nothing was changed");

    rack[0].restart();
    let mut status = String::new();
    wait_until(|| {
        let output = rack[0].run("greylag status");
        assert!(!output.status.success());
        status = String::from_utf8(output.stdout).unwrap();
        !status.is_empty()
    });
    for part in ["no majority", "1 of 3 voters", "! node rack-a2", "! node rack-a3", "greylag node recover"] {
        assert_contains(&status, part);
    }
    rack[0].0.kill().unwrap();
    assert_contains(&rack[0].follow_page("greylag node recover --yes"), "is recovered as n5");
    assert_contains(&rack[0].follow_page("greylag node recover --yes"), "nothing to recover");
    rack[0].restart();
    rack[0].wait_for_value("SELECT count(*) FROM system.nodes", "1");
    assert_contains(&refusal(&rack[1]), "n5 at");

    // The former majority comes back, with the edge.
    rack[1..].iter_mut().chain([&mut edge]).for_each(Machine::restart);
    for machine in rack[1..].iter_mut().chain([&mut edge]) {
        wait_until(|| machine.0.ended().is_some());
        assert_contains(&fs::read_to_string(machine.0.log_file()).unwrap(), "greylag: GL4001");
    }
    for index in [1, 2] {
        let token = rack[0].follow_page("greylag token create");
        rack[index].start_with_token(&token);
    }
    edge.start_with_token(&rack[0].follow_page("greylag token create --role"));
    wait_for_three_voters(&rack);
    rack[2].wait_for_value("SELECT count(*) FROM items", "2");
    stdout_of(&rack[1].run(&format!("greylag status --token {key}")));
    rack.iter_mut().chain([&mut edge]).for_each(|machine| machine.0.kill().unwrap());
    assert_contains(&stdout_of(&edge.run("greylag audit verify .")), "in 8 folders");
}

#[test]
fn a_backup_is_restored_beside_a_surviving_audit_folder() {
    let dir = tempfile::tempdir().unwrap();
    let audit = greylag_config::Audit { dir: Some(dir.path().join("audit")), ..Default::default() };
    let mut machine = start_alone(dir.path(), audit);
    machine.declare_orders("a");
    machine.follow_page("greylag snapshot save");
    machine.0.kill().unwrap();
    fs::remove_dir_all(&machine.0.config.data_dir).unwrap();
    stdout_of(&machine.run("greylag snapshot restore mesh.backup --data-dir alone"));
    machine.restart();
    machine.wait_for_value("SELECT count(*) FROM items", "2");
    assert!(dir.path().join("audit/former-n1").is_dir());
}

#[test]
fn an_empty_file_prunes_nothing_unasked() {
    let dir = tempfile::tempdir().unwrap();
    let machine = start_alone(dir.path(), Default::default());
    machine.declare_orders("a");
    for command in ["greylag export", "greylag apply --prune --dry-run", "greylag apply --prune -f"] {
        machine.follow_page(command);
    }
    for (name, text) in [("empty.yaml", ""), ("comment.yaml", "# none\n---\n"), ("empty.cedar", "// none\n")] {
        fs::write(dir.path().join(name), text).unwrap();
    }
    for files in ["empty.yaml", "comment.yaml", "empty.cedar", "- < empty.yaml", "mesh.yaml -f empty.yaml"] {
        assert_contains(
            &stderr_of_failure(&machine.run(&format!("greylag apply --prune -f {files}"))),
            "--allow-empty",
        );
    }
    assert_contains(&stdout_of(&machine.run("greylag apply --prune --dry-run -f empty.yaml")), "would be deleted");
    assert_eq!(stdout_of(&machine.run("greylag export")), fs::read_to_string(dir.path().join("mesh.yaml")).unwrap());
    assert_contains(&stdout_of(&machine.run("greylag apply --prune --allow-empty -f empty.yaml")), "orders: deleted");
}

#[test]
fn retention_deletes_audit_files_and_the_rest_can_be_verified() {
    let dir = tempfile::tempdir().unwrap();
    let example = PAGE.split("```").find_map(|block| block.strip_prefix("toml\n")).unwrap();
    let (mut audit, folder) = (toml::from_str::<NodeConfig>(example).unwrap().audit, dir.path().join("audit"));
    (audit.dir, audit.heads_ms) = (Some(folder.clone()), 100);
    (audit.file_bytes_max, audit.keep_bytes_max) = (4096, Some(16_384));
    let mut machine = start_alone(dir.path(), audit);
    let list_files = || {
        let files = fs::read_dir(&folder).unwrap().map(Result::unwrap);
        files.filter(|file| file.file_name().to_string_lossy().starts_with("audit-")).map(|file| file.path())
    };
    let first = list_files().min().unwrap();
    stdout_of(&machine.run(&format!("echo '{}' | greylag sql", "SELECT 1;".repeat(60))));
    let count_bytes = || list_files().flat_map(fs::metadata).map(|file| file.len()).sum::<u64>();
    wait_until(|| !first.exists() && count_bytes() <= 16_384);
    machine.restart();
    machine.wait_for_value("SELECT 1", "1");
    machine.0.kill().unwrap();
    assert_contains(&stdout_of(&machine.run("greylag audit verify audit")), "clean");
}

#[test]
fn a_deleted_or_revoked_admin_token_is_replaced_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let machine = start_alone(dir.path(), Default::default());
    let revoke = "cp alone/admin.token leaked && greylag token bearer --revoke $(cat leaked) && rm alone/admin.token";
    for command in ["rm alone/admin.token", "echo > alone/admin.token", revoke] {
        stdout_of(&machine.run(command));
        machine.wait_for_value("SELECT 1", "1");
    }
    assert_contains(&stderr_of_failure(&machine.run("greylag status --token $(cat leaked)")), "GL2001");
}

#[derive(Debug)]
struct DaysAhead(Arc<dyn Clock>, AtomicU64);

impl Clock for DaysAhead {
    fn unix_ms(&self) -> u64 {
        self.0.unix_ms() + self.1.load(Ordering::Relaxed) * DAY_MS
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_token_of_a_running_node_follows_the_clock() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let real = Environment::real(dir.path().to_owned())?;
    let clock = Arc::new(DaysAhead(real.clock.clone(), AtomicU64::new(0)));
    let config = NodeConfig { listen: pick_address(), ..NodeConfig::default() };
    let mesh = Mesh::start(MeshStart { config, environment: Environment { clock: clock.clone(), ..real } }).await?;
    let own = OwnToken::default();
    tokio::spawn(admin_token::write_later(mesh.clone(), own.clone(), Default::default()));
    let read_file = || fs::read(dir.path().join(ADMIN_TOKEN_FILE)).ok();
    let mut before = None;
    for day in [0, 16, 400, 0] {
        clock.1.store(day, Ordering::Relaxed);
        let find_listed = || {
            let state = mesh.state();
            state.governance.bearers.values().find(|token| own.is(&format!("bearer:{}", token.id))).cloned()
        };
        wait_until(|| read_file() != before && find_listed().is_some());
        assert_eq!((find_listed().unwrap().expires_unix_ms - clock.unix_ms()).div_ceil(DAY_MS), 30, "day {day}");
        before = read_file();
    }
    assert_eq!(mesh.state().governance.bearers.len(), 4);
    Ok(())
}
