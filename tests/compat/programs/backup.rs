//! `snapshot save` as the command line of 3b136f7 does it: it fetches the pieces, and saves only state format 9.

use std::{fs, path::Path};

use greylag_tests::{greylag, stdout_of};
use serde_json::json;

use super::{
    Nodes,
    replay::{SECOND, call_admin, connect},
};

/// The beginning of every backup that this command line accepts: layout 1, state format 9.
const HEAD: &[u8] = b"greylag snapshot\x01\x00\x09\x00";

/// Restores a backup with today's command line, and returns what that prints.
pub(super) fn restore_backup(file: &Path) -> String {
    let data_dir = file.with_extension("restored");
    stdout_of(&greylag(&["snapshot", "restore", &file.to_string_lossy(), "--data-dir", &data_dir.to_string_lossy()]))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_command_line_saves_a_backup_that_restores() {
    let mut nodes = Nodes::start(1).await;
    // That release has no such role.
    nodes.mesh.wait_workers().await.unwrap();
    let mut client = connect(&nodes.server, &nodes.token, SECOND).await;
    let spec =
        json!({"name": "lake", "kind": "files", "options": {"path": nodes.dir.path()}, "labels": {}, "replicas": 1});
    call_admin(&mut client, &json!({"ApplySource": {"spec": spec, "expect_version": null}})).await.unwrap();

    let reply = call_admin(&mut client, &json!({"SaveSnapshot": {"from": 0}})).await.unwrap();

    let hex = reply["Snapshot"]["hex"].as_str().unwrap();
    let bytes: Vec<u8> =
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    assert_eq!(reply["Snapshot"]["bytes"], bytes.len(), "so small a backup has one piece");
    assert!(bytes.starts_with(HEAD));
    let file = nodes.dir.path().join("backup");
    fs::write(&file, bytes).unwrap();
    assert!(restore_backup(&file).contains("with 1 sources is restored"));
}
