//! Deprecated system columns repeat the current ones, and are no way around a policy.

use arrow_flight::sql::client::FlightSqlServiceClient;
use greylag_node::{cli::Connection, demo::texts};
use greylag_protocol::{
    state::{Resource, TagPlace},
    statement::AdminCall,
};

use super::{
    Nodes,
    replay::{FIRST, connect},
};

fn put_policy(id: &str, text: &str) -> AdminCall {
    AdminCall::put(Resource::Policy { id: id.into(), text: format!("@tables(\"greylag.system.nodes\") {text}") })
}

#[tokio::test(flavor = "multi_thread")]
async fn deprecated_columns_follow_those_of_the_later_release() {
    let mut nodes = Nodes::start(1).await;
    for (table, old, new, last) in [
        ("nodes", "door", "gateway", "detail"),
        ("queries", "door", "gateway", "own"),
        ("queries", "healing_us", "repair_us", "own"),
        ("audit", "door", "gateway", "claimed"),
    ] {
        let batch = nodes.mesh.wait_rows(&format!("SELECT * FROM system.{table}")).await.unwrap().remove(0);
        assert_eq!(&batch[old], &batch[new]);
        assert!(batch.schema().index_of(old).unwrap() > batch.schema().index_of(last).unwrap());
    }
    let status = nodes.run_command(&["status", "--format", "json"]).replace(' ', "");
    assert!(status.contains(&format!(r#""door":"{}""#, nodes.server)), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_on_either_name_covers_both() {
    let nodes = Nodes::start(1).await;
    let admin = nodes.mesh.connection(0).await.unwrap();
    let eve = Connection::open(&nodes.server, &nodes.create_key(&["user:eve", "--scope", "query"])).await.unwrap();
    let sees = async |column: &str| {
        let rows = eve.query(&format!("SELECT {column} FROM system.nodes")).await;
        rows.is_ok_and(|rows| texts(&rows, 0).unwrap().contains(&nodes.server))
    };
    admin.admin(&put_policy("open", "permit (principal, action, resource);")).await.unwrap();
    for name in ["gateway", "door", "detail"] {
        let places = vec![TagPlace { tables: "greylag.system.nodes".into(), columns: Some(name.into()) }];
        admin.admin(&AdminCall::put(Resource::Tag { tag: "secret".into(), places })).await.unwrap();
        for forbid in [
            r#"forbid (principal, action, resource == Column::"greylag.system.nodes.NAME");"#,
            r#"forbid (principal, action, resource is Column) when { resource.name == "NAME" };"#,
            r#"forbid (principal, action, resource is Column in Tag::"secret");"#,
            r#"@mask("full") forbid (principal, action, resource == Column::"greylag.system.nodes.NAME");"#,
            r#"@mask("full") @columns("NAME") forbid (principal, action, resource is Row);"#,
        ] {
            admin.admin(&put_policy("closed", &forbid.replace("NAME", name))).await.unwrap();
            assert_eq!([sees("gateway").await, sees("door").await], [name == "detail"; 2], "{name}: {forbid}");
        }
    }
    let all_but_one = r#"forbid (principal, action, resource is Column) unless { resource.name == "gateway" };"#;
    admin.admin(&put_policy("closed", all_but_one)).await.unwrap();
    assert!(sees("gateway").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_client_gains_nothing_by_claims() {
    let nodes = Nodes::start(1).await;
    let text = r#"permit (principal, action, resource) when { principal has agent_id || principal has framework };"#;
    nodes.mesh.connection(0).await.unwrap().admin(&put_policy("agents", text)).await.unwrap();
    for (attributes, permitted) in [(&[][..], false), (&["--attr", "framework=langgraph"], true)] {
        let key = nodes.create_key(&[&["user:eve", "--scope", "query"], attributes].concat());
        let mut client = FlightSqlServiceClient::new_from_inner(connect(&nodes.server, &key, &[]).await.into_inner());
        client.set_token(key);
        for (name, value) in [FIRST[0], ("greylag-agent-id", "scribe"), ("greylag-framework", "langgraph")] {
            client.set_header(name, value);
        }
        assert_eq!(client.execute("SELECT door FROM system.nodes".into(), None).await.is_ok(), permitted);
    }
}
