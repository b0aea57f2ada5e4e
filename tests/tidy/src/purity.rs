//! Rule 3: decision code is pure. Rule 4: batches never travel through mailboxes. Rule 5: only one file creates
//! DataFusion sessions. Also, roles never import each other.

use crate::{
    modules::Modules,
    tree::{SourceFile, assert_none, bare, files},
};

/// Text that decision code must not contain.
const IMPURE: [&str; 10] = [
    "async fn",
    ".await",
    "Instant::now",
    "SystemTime",
    "rand::",
    "HashMap",
    "HashSet",
    "tokio::",
    "std::fs",
    "std::thread",
];

fn decides(file: &SourceFile) -> bool {
    let path = &file.path;
    path.ends_with("/core.rs")
        || path.starts_with("actors/src/problems/core/")
        || ["apply", "change", "checks", "members"].iter().any(|name| *path == format!("cluster/src/state/{name}.rs"))
        || path == "actors/src/coordinator/query/restart.rs"
        || path == "actors/src/coordinator/query/crew/deal.rs"
        || path == "actors/src/pools/presence.rs"
        || (path.starts_with("cluster/src/placement/") && !path.ends_with("_test.rs"))
}

#[test]
fn decision_code_is_pure() {
    let deciding: Vec<_> = files("rs").into_iter().filter(decides).collect();
    assert!(deciding.len() >= 5, "decision code is expected in cluster and actors");
    let mut breaches = Vec::new();
    for file in &deciding {
        for (number, line) in file.code().lines().enumerate() {
            for word in IMPURE.iter().filter(|w| bare(line).contains(**w)) {
                breaches.push(format!("{}:{} has `{word}`", file.path, number + 1));
            }
        }
    }
    assert_none("decision code must be pure: it takes (state, now, event) and returns effects", breaches);
}

#[test]
fn batches_stay_out_of_mailboxes() {
    let mut breaches = Vec::new();
    for file in files("rs").into_iter().filter(|f| f.path.starts_with("actors/")) {
        for block in file.code().split("#[derive(").skip(1) {
            let is_message = block
                .split(')')
                .next()
                .is_some_and(|d| d.contains("RactorMessage") || d.contains("RactorClusterMessage"));
            let body = block.split("\n}").next().unwrap_or(block);
            if is_message && (body.contains("RecordBatch") || body.contains("BatchStream")) {
                breaches.push(format!("{}: a message contains batches", file.path));
            }
        }
    }
    assert_none("batches must not travel through mailboxes", breaches);
}

#[test]
fn sessions_are_made_in_one_folder() {
    let makers = ["SessionContext::new", "SessionStateBuilder::new", "SessionState::new"];
    let breaches = files("rs")
        .into_iter()
        .filter(|f| !f.is_test() && !f.path.starts_with("nodes/engine/src/execution/session/"))
        .filter(|f| makers.iter().any(|m| f.code().contains(m)))
        .map(|f| f.path)
        .collect();
    assert_none("only nodes/engine/src/execution/session/ may create DataFusion sessions", breaches);
}

/// Returns the role that a module belongs to. The coordinator's neighbours run as parts of the coordinator.
fn find_role(module: &[String]) -> Option<&str> {
    let [folder, name, ..] = module else { return None };
    match (folder.as_str(), name.as_str()) {
        ("actors", "coordinator" | "planner" | "policy" | "edge" | "worker") => Some(name),
        (
            "actors",
            "admin" | "management" | "memories" | "problems" | "scheduler" | "service" | "system_tables" | "writes",
        ) => Some("coordinator"),
        _ => None,
    }
}

#[test]
fn roles_do_not_import_each_other() {
    let modules = Modules::read(&files("rs"));
    let mut breaches = Vec::new();
    let mut imports_of_ports = 0;
    for (from, to) in modules.list_imports() {
        if find_role(from).zip(find_role(&to)).is_none_or(|(importer, imported)| importer == imported) {
            continue;
        }
        // A role's `port` module is its public interface.
        if to.get(2).is_some_and(|name| name == "port") {
            imports_of_ports += 1;
        } else {
            breaches.push(format!("{} imports {}", from.join("/"), to.join("/")));
        }
    }
    assert!(imports_of_ports > 0, "imports between roles are not found");
    assert_none("roles must communicate through messages, not imports", breaches);
}

#[test]
fn only_the_policy_role_makes_grants() {
    let builders = [
        "Grant::new(",
        ".with_obligations(",
        ".with_reasons(",
        ".with_shared_view(",
        ".with_table_roles(",
        ".for_scheduler(",
        ".with_versions(",
        ".with_visible_metrics(",
    ];
    let makes_grants = |file: &SourceFile| builders.iter().any(|builder| file.code().contains(builder));
    let makers: Vec<String> =
        files("rs").into_iter().filter(|file| !file.is_test() && makes_grants(file)).map(|file| file.path).collect();
    assert_eq!(makers, ["actors/src/policy/port.rs"], "a grant must come from a policy decision");
}

#[test]
fn restrictions_are_lifted_only_for_plans_that_never_run() {
    let lifts =
        |file: &SourceFile| [".lift_masks(", ".lift_obligations("].iter().any(|call| file.code().contains(call));
    let callers: Vec<String> =
        files("rs").into_iter().filter(|file| !file.is_test() && lifts(file)).map(|file| file.path).collect();
    assert_eq!(callers, ["actors/src/scheduler/statements.rs", "nodes/engine/src/engine.rs"]);
}
