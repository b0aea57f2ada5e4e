//! The admin calls of c2e87b9, as the JSON that its client sends and expects.

use greylag_node::demo::texts;
use greylag_protocol::ErrorCode;
use serde_json::{Value, json};

use super::{
    Nodes,
    replay::{FIRST, SECOND, call_admin, connect},
};

const POLICY: &str = r#"permit (principal == User::"ada", action, resource);"#;

/// For each kind: the call that puts it, its id, the content shown, and the call that deletes it.
fn list_resources(nodes: &Nodes) -> [[Value; 4]; 5] {
    let lake = nodes.dir.path().join("lake");
    std::fs::create_dir_all(&lake).unwrap();
    let spec = json!({"name": "lake", "kind": "files", "options": {"path": lake}, "labels": {}, "replicas": 1});
    let places = json!([{"tables": "lake.*.*", "columns": "name"}]);
    let key = json!({"organisation": "clinic", "agent": null, "period": "day"});
    [
        [
            json!({"ApplySource": {"spec": spec, "expect_version": null}}),
            json!({"Source": "lake"}),
            json!({"Source": spec}),
            json!({"DropSource": {"name": "lake"}}),
        ],
        [
            json!({"PutPolicy": {"id": "p", "text": POLICY, "expect_version": null}}),
            json!({"Policy": "p"}),
            json!({"Policy": POLICY}),
            json!({"DropPolicy": {"id": "p"}}),
        ],
        [
            json!({"PutTag": {"tag": "pii", "places": places, "expect_version": null}}),
            json!({"Tag": "pii"}),
            json!({"Tag": places}),
            json!({"PutTag": {"tag": "pii", "places": [], "expect_version": 1}}),
        ],
        [
            json!({"DeclareAttribute": {"name": "ward", "kind": "text"}}),
            json!({"Attribute": "ward"}),
            json!({"Attribute": "text"}),
            json!({"DeclareAttribute": {"name": "ward", "kind": null}}),
        ],
        [
            json!({"SetQuota": {"key": key, "limit": 5}}),
            json!({"Quota": key}),
            json!({"Quota": 5}),
            json!({"SetQuota": {"key": key, "limit": null}}),
        ],
    ]
}

fn list_other_calls() -> [Value; 3] {
    let text = r#"permit (principal, action, resource) when { principal has floor && principal.floor == 1 };"#;
    let principal = json!({"id": "ada", "kind": "Person", "roles": ["admin"], "attributes": {}});
    [
        json!({"PutSettings": {"settings": {"environment": "staging"}, "expect_version": null}}),
        json!({"CheckPolicy": {"id": "q", "text": text, "beside": {"attributes": {"floor": "integer"}, "tags": {}}}}),
        json!({"Why": {"principal": principal, "sql": "SELECT 1", "origin": "flight", "at_unix_ms": null}}),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn former_calls_have_their_effects_and_replies() {
    let nodes = Nodes::start(1).await;
    let mut first = connect(&nodes.server, &nodes.token, FIRST).await;
    let mut call = async |call: &Value| call_admin(&mut first, call).await;
    let show = |id: &Value| json!({"ShowResource": {"of": id}});
    for [put, id, content, _] in list_resources(&nodes) {
        assert_eq!(call(&put).await.unwrap()["Applied"]["changed"], true, "{put}");
        assert_eq!(call(&put).await.unwrap()["Applied"]["changed"], false, "{put}");
        assert_eq!(call(&show(&id)).await.unwrap(), json!({"Resource": content}));
    }
    for headers in [SECOND, &[]] {
        let mut later = connect(&nodes.server, &nodes.token, headers).await;
        let shown = call_admin(&mut later, &show(&json!({"Policy": "p"}))).await.unwrap();
        assert_eq!(shown, json!({"Resource": {"Policy": {"id": "p", "text": POLICY}}}));
    }
    for stale in [
        json!({"PutTag": {"tag": "pii", "places": [], "expect_version": 7}}),
        json!({"PutPolicy": {"id": "p", "text": POLICY.replace("ada", "bob"), "expect_version": 7}}),
    ] {
        assert_eq!(call(&stale).await.unwrap_err().code, ErrorCode::VersionConflict, "{stale}");
    }
    let [settings, mut check, why] = list_other_calls();
    call(&settings).await.unwrap();
    assert_eq!(call(&show(&json!("Governance"))).await.unwrap()["Resource"]["Governance"]["environment"], "staging");
    assert!(call(&check).await.unwrap()["Fits"]["tables"].is_u64());
    check["CheckPolicy"]["beside"]["attributes"]["floor"] = json!("text");
    assert_eq!(call(&check).await.unwrap_err().code, ErrorCode::InvalidPolicy);
    assert_eq!(call(&why).await.unwrap()["Why"]["verdict"], "Permit");
    for [_, id, _, delete] in list_resources(&nodes) {
        assert_ne!(call(&delete).await.unwrap()["Applied"]["changed"], false, "{delete}");
        assert_eq!(call(&show(&id)).await.unwrap(), json!({"Resource": null}));
    }
    assert!(call(&json!("OfALaterRelease")).await.unwrap_err().message.contains("node is older"));
}

#[tokio::test(flavor = "multi_thread")]
async fn former_calls_are_authorized_and_recorded_like_the_current_ones() {
    let mut nodes = Nodes::start(1).await;
    let changes = list_resources(&nodes).into_iter().flat_map(|[put, _, _, delete]| [put, delete]);
    let calls: Vec<Value> = changes.chain(list_other_calls()).collect();
    for (key, expected) in [
        (nodes.create_key(&["user:eve", "--scope", "manage"]), Some(ErrorCode::Denied)),
        (nodes.create_key(&["user:bob", "--role", "admin", "--scope", "query"]), Some(ErrorCode::ScopeMissing)),
        (nodes.create_key(&["user:ada", "--role", "admin", "--scope", "manage"]), None),
    ] {
        let mut client = connect(&nodes.server, &key, FIRST).await;
        for call in &calls {
            assert_eq!(call_admin(&mut client, call).await.err().map(|error| error.code), expected, "{call}");
        }
    }
    // A check is recorded only if it is denied.
    for (who, count) in [("eve", calls.len()), ("ada", calls.len() - 1)] {
        let sql = format!(
            "SELECT string_agg(action, ',') FROM system.audit WHERE principal = '{who}' HAVING count(*) = {count}"
        );
        let recorded = texts(&nodes.mesh.wait_rows(&sql).await.unwrap(), 0).unwrap().concat();
        assert!(recorded.contains("apply source") && recorded.contains("drop policy"), "{recorded}");
    }
}
