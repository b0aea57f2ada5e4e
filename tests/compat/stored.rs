//! The data directories, backups and files of every fixture open whole, and give the answers that were recorded.

use std::fs;

use greylag_tests::{stderr_of_failure, stdout_of};

use super::fixture::{Fixture, MESH, VOTERS, list_commits};

pub const ROWS: &str = "SELECT id, name, ward FROM clinic.main.people ORDER BY id";
const REMOTE_ROWS: &str = "SELECT id, name, ward FROM remote.main.people ORDER BY id";
const QUOTA_USED: &str = "SELECT settled_microcredits + leased_microcredits FROM system.quotas WHERE period = 'month'";

/// Leaves out what may differ: the texts of built-in policies, and a quota's second row for an earlier period.
fn normalize_rows(csv: &str) -> Vec<&str> {
    let policies = csv.split(";\"\n").filter_map(|row| row.split(",foundation,").next());
    let mut lines: Vec<_> = policies.flat_map(str::lines).collect();
    lines.dedup();
    lines
}

/// Checks all that does not expire.
pub fn check_answers(fixture: &mut Fixture, node: &str) {
    let answers = fixture.answers(node).clone();
    // Registers are read through the leader, so the mesh has formed after this.
    for (name, value) in &answers.registers {
        let read = fixture.wait_for(|fixture| {
            let output = fixture.run_as_admin(node, &["register", "get", name]);
            if output.status.success() { Ok(stdout_of(&output)) } else { Err(format!("{output:?}")) }
        });
        assert_eq!(read.trim(), value);
    }
    stderr_of_failure(&fixture.run_as_admin(node, &["register", "get", "deleted"]));
    assert_eq!(fixture.wait_for_rows(node, &answers.key, ROWS), answers.rows);
    for (sql, rows) in &answers.state {
        assert_eq!(
            normalize_rows(&fixture.wait_for_rows(node, &answers.admin_key, sql)),
            normalize_rows(rows),
            "at {node}"
        );
    }
    let revoked = stderr_of_failure(&fixture.run_as(node, &answers.revoked_key, &["sql", "-c", ROWS]));
    assert!(revoked.contains("GL200"), "{revoked}");
    let all_columns = fixture.wait_for_rows(node, &answers.key, "SELECT * FROM clinic.main.people ORDER BY id");
    assert_eq!(all_columns, answers.rows, "`ssn` is hidden");
}

/// The recorded resource files describe what the mesh has.
fn check_resource_files(fixture: &Fixture, node: &str) {
    let exported = stdout_of(&fixture.run_as_admin(node, &["export"]));
    assert!(!exported.contains("deleted"), "{exported}");
    for file in ["resources.yaml", "policies.cedar", "views.yaml"].into_iter().filter(|f| fixture.path(f).exists()) {
        let applied = stdout_of(&fixture.run_as_admin(node, &["apply", "-f", file]));
        assert!(applied.lines().all(|line| line.contains("unchanged")), "{applied}");
    }
}

#[test]
fn every_mesh_opens_ten_years_later() {
    for commit in list_commits() {
        let mut fixture = Fixture::unpack(&commit);
        fixture.set_clock(3653);
        let answers = fixture.answers("a").clone();
        for node in MESH {
            fixture.start_node(node, &[]);
        }
        // The restricted edges of 3b136f7 returned no rows; both sources have the same.
        let remote_rows = if answers.remote_rows.is_empty() { &answers.rows } else { &answers.remote_rows };
        for node in VOTERS {
            check_answers(&mut fixture, node);
            assert_eq!(&fixture.wait_for_rows(node, &answers.key, REMOTE_ROWS), remote_rows);
        }
        let exports = VOTERS.map(|node| stdout_of(&fixture.run_as_admin(node, &["export"])));
        assert!(exports.iter().all(|export| *export == exports[0]), "{exports:#?}");
        check_resource_files(&fixture, "a");
        stderr_of_failure(&fixture.run_as("a", &answers.bearer, &["sql", "-c", ROWS]));
        fixture.kill_nodes();
        stdout_of(&fixture.run_offline(&["audit", "verify", "a", "b", "c", "edge"]));
    }
}

#[test]
fn every_single_node_opens_with_its_tokens_and_quota() {
    for commit in list_commits() {
        let mut fixture = Fixture::unpack(&commit);
        fixture.set_clock(0);
        let answers = fixture.answers("single").clone();
        fixture.start_node("single", &[]);
        let used = fixture.wait_for_rows("single", &answers.admin_key, QUOTA_USED);
        assert_eq!(used.lines().last().unwrap(), answers.quota_used);
        check_answers(&mut fixture, "single");
        check_resource_files(&fixture, "single");
        if commit == "c2e87b9" {
            // Its bearer tokens end, because nobody could list or revoke them.
            let refused = stderr_of_failure(&fixture.run_as("single", &answers.bearer, &["sql", "-c", ROWS]));
            assert!(refused.contains("GL2001"), "{refused}");
        } else {
            assert_eq!(fixture.wait_for_rows("single", &answers.bearer, ROWS), answers.rows);
        }

        stdout_of(&fixture.run_as_admin("single", &["register", "set", "later", "kept"]));
        fixture.kill_nodes();
        fixture.start_node("single", &[]);
        check_answers(&mut fixture, "single");
        assert!(stdout_of(&fixture.run_as_admin("single", &["register", "get", "later"])).contains("kept"));
    }
}

#[test]
fn every_backup_is_restored_and_its_join_token_admits_a_node() {
    for commit in list_commits() {
        let mut fixture = Fixture::unpack(&commit);
        fixture.set_clock(0);
        for node in MESH {
            fs::remove_dir_all(fixture.path(node)).unwrap();
        }
        stdout_of(&fixture.run_offline(&["snapshot", "restore", "mesh.backup", "--data-dir", "a"]));
        fixture.start_node("a", &[]);
        check_answers(&mut fixture, "a");
        check_resource_files(&fixture, "a");
        fs::write(fixture.path("b.token"), &fixture.answers("a").join_token).unwrap();
        fixture.start_node("b", &[]);
        check_answers(&mut fixture, "b");
    }
}
