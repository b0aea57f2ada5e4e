//! Collects the public surface from this build's parsers and from a running node, never from source text.

use std::collections::BTreeMap;

use arrow::ipc::reader::StreamReader;
use clap::{Arg, ArgAction, Command, CommandFactory};
use greylag_actors::metrics::METRICS;
use greylag_config::NodeConfig;
use greylag_node::{cli::Cli, demo::free_port};
use greylag_protocol::{
    ErrorCode,
    deprecated::{Surface, list_aliases},
    statement::AdminCall,
};
use greylag_tests::stdout_of;
use serde_json::Value;

use super::{Entries, shape::trace_type};
use crate::compat::{fixture::Fixture, stored::ROWS};

pub fn collect_entries() -> Entries {
    let mut entries = Entries::new();
    let mut command = Cli::command().disable_help_subcommand(true);
    command.build();
    add_verb("greylag", &command, &mut entries);
    add_config_keys(&mut entries);
    entries.extend(trace_type::<AdminCall>().iter().map(|(path, kind)| format!("admin {path}: {kind}")));
    entries.extend(ErrorCode::ALL.iter().map(|code| format!("error {code}: {} {:?}", code.sqlstate(), code.class())));

    // Any fixture provides a source and keys.
    let mut fixture = Fixture::unpack("a142822");
    fixture.set_clock(0);
    let [http, metrics] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port().unwrap()));
    fixture.start_node("single", &[&format!("http={http}"), &format!("metrics={metrics}")]);
    let key = fixture.answers("single").key.clone();
    fixture.wait_for_rows("single", &key, ROWS);
    add_system_columns(&fixture, &mut entries);
    add_routes(
        &fixture.wait_for(|fixture| fetch_page(fixture, &format!("https://{http}/v1/openapi.json"))),
        &mut entries,
    );
    add_metrics(&fixture.wait_for(|fixture| fetch_page(fixture, &format!("http://{metrics}/metrics"))), &mut entries);
    entries
}

fn name_argument(argument: &Arg) -> String {
    let flag = argument.get_long().map(|long| format!("--{long}"));
    let flag = flag.or(argument.get_short().map(|short| format!("-{short}")));
    flag.unwrap_or_else(|| format!("<{}>", argument.get_index().unwrap()))
}

fn add_verb(verb: &str, command: &Command, entries: &mut Entries) {
    // Part of the verb's entry, because a new required flag breaks all its callers.
    let required: Entries = command.get_arguments().filter(|a| a.is_required_set()).map(name_argument).collect();
    entries.insert(format!("verb {verb}: requires [{}]", Vec::from_iter(required).join(" ")));
    for argument in command.get_arguments() {
        let takes = match argument.get_action() {
            ArgAction::Help | ArgAction::Version if verb != "greylag" => continue,
            ArgAction::Append => "values",
            ArgAction::Set => "a value",
            _ => "no value",
        };
        let mut facts = vec![format!("takes {takes}")];
        facts.extend(argument.get_short().map(|short| format!("also -{short}")));
        facts.extend(argument.get_env().map(|variable| format!("also ${}", variable.display())));
        facts.extend(argument.get_possible_values().iter().map(|value| format!("accepts {}", value.get_name())));
        let aliases = argument.get_all_aliases().unwrap_or_default();
        for name in aliases.iter().map(|alias| format!("--{alias}")).chain([name_argument(argument)]) {
            entries.extend(facts.iter().map(|fact| format!("flag {verb} {name}: {fact}")));
        }
    }
    for inner in command.get_subcommands() {
        for name in inner.get_all_aliases().chain([inner.get_name()]) {
            add_verb(&format!("{verb} {name}"), inner, entries);
        }
    }
}

fn add_config_keys(entries: &mut Entries) {
    let mut types = trace_type::<NodeConfig>();
    for alias in list_aliases(Surface::ConfigKey) {
        types.insert(alias.old.into(), types[alias.new].clone());
    }
    for (key, kind) in types {
        // The loader has its own list of keys, which ends at lists, maps and choices. It has the sections that can be
        // set to an address alone.
        let outer = if kind == "name" { key.rsplit_once('.').unwrap().0 } else { &key };
        let flag = (outer.split(".*").next().unwrap().to_owned(), toml::Value::Boolean(true));
        if !greylag_config::load(None, [], &[flag]).is_err_and(|e| e.message.contains("not a configuration key")) {
            entries.insert(format!("config {key}: {kind}"));
        }
    }
}

fn add_system_columns(fixture: &Fixture, entries: &mut Entries) {
    let run = |format, sql: &str| fixture.run_as_admin("single", &["sql", "--format", format, "-c", sql]);
    let tables = run("csv", "SELECT table_name FROM information_schema.tables WHERE table_schema = 'system'");
    for table in stdout_of(&tables).lines().skip(1) {
        let result = run("arrow", &format!("SELECT * FROM system.{table} LIMIT 0"));
        let schema = StreamReader::try_new(&result.stdout[..], None).unwrap_or_else(|_| panic!("{result:?}")).schema();
        entries
            .extend(schema.fields().iter().map(|f| format!("column system.{table}.{}: {}", f.name(), f.data_type())));
    }
}

fn fetch_page(fixture: &Fixture, url: &str) -> Result<String, String> {
    let mut curl = std::process::Command::new("curl");
    let output =
        curl.args(["-fsS", "--noproxy", "*", url, "--cacert"]).arg(fixture.path("tls/ca.pem")).output().unwrap();
    if output.status.success() { Ok(stdout_of(&output)) } else { Err(format!("{output:?}")) }
}

fn add_routes(openapi: &str, entries: &mut Entries) {
    let openapi: Value = serde_json::from_str(openapi).unwrap();
    for (path, methods) in openapi["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let access = if operation["security"].is_null() { "open" } else { "authenticated" };
            entries.insert(format!("route {} {path}: {access}", method.to_uppercase()));
        }
    }
}

fn add_metrics(page: &str, entries: &mut Entries) {
    // A metric is on the page only after its first event. Until then its declaration counts.
    let mut metrics: BTreeMap<_, _> =
        METRICS.iter().map(|m| (m.name, (format!("{:?}", m.kind).to_lowercase(), m.labels.to_vec()))).collect();
    for family in page.split("# TYPE ").skip(1) {
        let mut lines = family.lines();
        let (name, kind) = lines.next().unwrap().split_once(' ').unwrap();
        let outside_quotes = lines.next().unwrap().split('"').step_by(2);
        let labels = outside_quotes.filter_map(|text| text.strip_suffix('=')?.rsplit(['{', ',']).next());
        metrics.insert(name, (kind.into(), labels.filter(|label| *label != "le").collect()));
    }
    for (name, (kind, labels)) in metrics {
        entries.insert(format!("metric {name}: {kind}"));
        entries.extend(labels.iter().map(|label| format!("metric {name}: label {label}")));
    }
}
