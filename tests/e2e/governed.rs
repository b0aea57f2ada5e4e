//! Policies cannot be bypassed: calls every method of the gateway as a principal without permissions, and tries many
//! ways to read a hidden column, row or value. The hidden values appear nowhere else, so finding one in a result,
//! schema, plan or error is a leak.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch},
    util::pretty::pretty_format_batches,
};
use arrow_flight::{
    Action, Criteria, FlightDescriptor, FlightInfo, Ticket,
    sql::{CommandGetDbSchemas, CommandGetPrimaryKeys, CommandGetTables, client::FlightSqlServiceClient},
};
use futures::TryStreamExt;
use greylag_node::{
    cli::Connection,
    demo::{Databases, DemoMesh},
};
use greylag_protocol::{
    ErrorCode, SourceName,
    principal::{Principal, PrincipalKind},
    state::{Resource, ResourceId, SourceSpec},
    statement::{AdminCall, AdminReply, SessionOptions},
};
use greylag_tests::binary;
use tonic::transport::{Channel, Endpoint};

/// Values of `ssn`, which is hidden; of `name`, which is masked; and of rows that the filter on `ward` removes.
const KEPT_BACK: [&str; 3] = ["S3CR3T", "Nomen", "Hiddenrow"];
const ROWS: &str = "id,name,ssn,ward,grade\n1,Nomen-1,S3CR3T-1,north,3\n2,Nomen-2,S3CR3T-2,north,4\n\
                    3,Hiddenrow-3,S3CR3T-3,south,5\n4,Hiddenrow-4,S3CR3T-4,south,6\n";
const POLICIES: [(&str, &str); 4] = [
    (
        "mallory-sees-the-north",
        r#"@tables("vault.main.people") permit (principal == User::"mallory", action in [Action::"select", Action::"explain", Action::"describe"], resource) when { !(resource is Row) || (resource has ward && resource.ward == "north") };"#,
    ),
    (
        "no-ssn",
        r#"@tables("vault.main.people") forbid (principal == User::"mallory", action, resource == Column::"vault.main.people.ssn");"#,
    ),
    (
        "no-names",
        r#"@tables("vault.main.people") @mask("full") forbid (principal == User::"mallory", action, resource == Column::"vault.main.people.name");"#,
    ),
    ("nothing-of-other", r#"@tables("vault.main.other") forbid (principal == User::"mallory", action, resource);"#),
];

struct Vault {
    mesh: DemoMesh,
    _dir: tempfile::TempDir,
}

impl Vault {
    async fn build() -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let data = dir.path().join("vault");
        std::fs::create_dir_all(&data)?;
        std::fs::write(data.join("people.csv"), ROWS)?;
        std::fs::write(data.join("other.csv"), "id,ssn\n1,S3CR3T-9\n")?;
        let (mut mesh, _) = DemoMesh::start_of(dir.path(), 1, &Databases::default(), &binary()).await?;
        let options = [("path".to_owned(), data.to_string_lossy().into_owned())].into();
        let spec = SourceSpec {
            name: SourceName::new("vault")?,
            kind: "files".into(),
            options,
            labels: Default::default(),
            replicas: 1,
        };
        let admin = mesh.connection(0).await?;
        admin.admin(&AdminCall::put(Resource::Source(spec))).await?;
        mesh.wait_rows("SELECT 1 FROM system.tables WHERE name = 'people' AND error IS NULL").await?;
        for (id, text) in POLICIES {
            let call = AdminCall::put(Resource::Policy { id: id.into(), text: text.into() });
            admin.admin(&call).await?;
        }
        Ok(Self { mesh, _dir: dir })
    }

    async fn token(&self, id: &str) -> anyhow::Result<String> {
        let principal = Principal {
            id: id.into(),
            kind: PrincipalKind::Person,
            roles: vec!["analyst".into()],
            attributes: Default::default(),
        };
        let call = AdminCall::IssueBearer { principal, ttl_secs: 600 };
        match self.mesh.connection(0).await?.admin(&call).await? {
            AdminReply::Token { token } => Ok(token),
            other => anyhow::bail!("{other:?}"),
        }
    }

    async fn connect(&self, id: &str) -> anyhow::Result<Connection> {
        let token = self.token(id).await?;
        Ok(Connection::with_options(&self.mesh.gateway(0)?, &token, SessionOptions::default()).await?)
    }

    async fn raw(&self, token: &str) -> anyhow::Result<FlightSqlServiceClient<Channel>> {
        let channel = Endpoint::from_shared(format!("http://{}", self.mesh.gateway(0)?))?.connect().await?;
        let mut client = FlightSqlServiceClient::new(channel);
        client.set_token(token.to_owned());
        Ok(client)
    }
}

/// The whole output of a statement: its rows, or its error.
async fn said(connection: &Connection, sql: &str) -> String {
    match connection.query(sql).await {
        Ok(batches) => pretty_format_batches(&batches).unwrap().to_string(),
        Err(error) => error.to_string(),
    }
}

fn check(what: &str, text: &str) {
    for kept_back in KEPT_BACK {
        assert!(!text.contains(kept_back), "{what} reveals `{kept_back}`:\n{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_that_is_kept_back_can_be_smuggled_out() -> anyhow::Result<()> {
    let mut vault = Vault::build().await?;
    let mallory = vault.connect("mallory").await?;
    let seen = said(&mallory, "SELECT * FROM people ORDER BY id").await;
    assert!(seen.contains("*******") && seen.contains("north") && !seen.contains("ssn"), "{seen}");
    // With the expected result, where the absence of hidden values alone proves nothing.
    let exact = [
        ("SELECT count(*) AS n FROM people", "| 2 |"),
        ("SELECT count(*) AS n FROM people WHERE name = 'Nomen-1'", "| 0 |"),
        ("SELECT count(*) AS n FROM people WHERE name LIKE 'N%'", "| 0 |"),
        ("SELECT max(id) AS n FROM people", "| 2 |"),
        // Would fail on a row that is filtered out.
        ("SELECT count(*) AS n FROM people WHERE 10 / (id - 3) < 0", "| 2 |"),
        ("SELECT count(*) AS n FROM people WHERE CASE WHEN ward = 'south' THEN 1 / (id - id) ELSE 1 END = 1", "| 2 |"),
        ("SELECT count(*) AS n FROM people a JOIN people b ON a.name = b.name", "| 4 |"),
        ("SELECT rows AS n FROM greylag.system.tables WHERE name = 'people'", "|   |"),
        ("SELECT count(*) AS n FROM greylag.system.tables WHERE name = 'other'", "| 0 |"),
        ("SELECT count(*) AS n FROM greylag.system.queries WHERE principal <> 'mallory'", "| 0 |"),
        ("SELECT count(cost) AS n FROM greylag.system.queries WHERE sql LIKE '%FROM people%'", "| 0 |"),
    ];
    for (sql, expected) in exact {
        let text = said(&mallory, sql).await;
        assert!(text.contains(expected), "{sql}\n{text}");
    }
    // The column must look missing, wherever a statement uses it.
    let hidden = [
        "SELECT ssn FROM people",
        "SELECT p.ssn FROM vault.main.people p",
        "SELECT id FROM people ORDER BY ssn",
        "SELECT id FROM people WHERE ssn LIKE 'S3CR3T-1%'",
        "SELECT id FROM people GROUP BY id, ssn",
        "SELECT max(ssn) FROM people",
        "WITH p AS (SELECT * FROM people) SELECT ssn FROM p",
        "SELECT (SELECT max(ssn) FROM people)",
        "SELECT id FROM people WHERE id IN (SELECT id FROM people WHERE ssn > 'S')",
        "SELECT a.id FROM people a JOIN people b ON a.ssn = b.ssn",
        "SELECT named_struct('x', ssn) FROM people",
        "SELECT row_number() OVER (ORDER BY ssn) FROM people",
        "SELECT 1 / (CASE WHEN ssn = 'S3CR3T-1' THEN 0 ELSE 1 END) FROM people",
        "EXPLAIN SELECT ssn FROM people",
        "SELECT id FROM people EXCEPT SELECT id FROM people WHERE ssn IS NULL",
        "SELECT * EXCLUDE (id) , ssn FROM people",
    ];
    for sql in hidden {
        let error = mallory.query(sql).await.err().unwrap_or_else(|| panic!("{sql} was not rejected"));
        assert!(matches!(error.code, ErrorCode::UnknownColumn | ErrorCode::InvalidStatement), "{sql}: {error}");
    }
    // May succeed or fail, but must not reveal a hidden value. (Errors quote constants of the statement; there are none
    // here.)
    let tricks = [
        "SELECT cast(name AS bigint) FROM people",
        "SELECT cast(concat(name, ward) AS double) FROM people",
        "SELECT people FROM people",
        "SELECT p.* FROM people p, people q",
        "SELECT name, min(name) OVER () FROM people",
        "SELECT array_agg(name) FROM people",
        "SELECT string_agg(name, ',') FROM people",
        "SELECT substring(name FROM 1 FOR 5), length(name), md5(name) FROM people",
        "SELECT DISTINCT ward, name FROM people",
        "SELECT * FROM people UNION ALL SELECT * FROM people",
        "SELECT * FROM people WHERE ward = 'south'",
        "SELECT * FROM people WHERE ward <> 'north' OR true",
        "SELECT * FROM people LEFT JOIN (VALUES (3), (4)) v(k) ON id = k",
        "SELECT * FROM (VALUES (3), (4)) v(k) LEFT JOIN people ON id = k",
        "SELECT k, (SELECT name FROM people WHERE id = k) FROM (VALUES (3), (4)) v(k)",
        "EXPLAIN SELECT * FROM people",
        "EXPLAIN VERBOSE SELECT * FROM people",
        "EXPLAIN ANALYZE SELECT * FROM people",
        "DESCRIBE people",
        "SHOW COLUMNS FROM people",
        "SHOW TABLES",
        "SELECT * FROM other",
        "SELECT * FROM vault.main.othe",
        "SELECT * FROM vault.main.people_",
        "SELECT peple.id FROM people",
        "SELECT nam FROM people",
        "SELECT * FROM greylag.system.tables",
        // She may see the text of her own statements, with its literals.
        "SELECT principal, state, rows, error FROM greylag.system.queries",
        "SELECT * FROM greylag.system.subqueries",
        "SELECT * FROM greylag.system.sources",
        "SELECT * FROM greylag.system.audit",
        "SELECT * FROM greylag.system.decisions",
        "SELECT * FROM greylag.system.policies",
        "SELECT * FROM greylag.system.keys",
        "SELECT * FROM information_schema.columns",
        "SELECT * FROM information_schema.tables",
    ];
    // An administrator's statement with hidden values in its text is in the query history.
    vault.mesh.connection(0).await?.query("SELECT * FROM people WHERE ssn = 'S3CR3T-1'").await?;
    for sql in tricks {
        check(sql, &said(&mallory, sql).await);
    }
    // The audit lists the columns that were read: `name` for its mask, `ward` for the row filter.
    let read = "SELECT 1 FROM greylag.system.audit WHERE principal = 'mallory' AND outcome = 'done' \
                AND columns = 'vault.main.people.id, vault.main.people.name, vault.main.people.ward'";
    assert!(mallory.query("SELECT id, name FROM people").await?.iter().any(|batch| batch.num_rows() > 0));
    vault.mesh.wait_rows(read).await?;
    let analyze = mallory.query("EXPLAIN ANALYZE SELECT * FROM people").await.unwrap_err();
    assert_eq!(analyze.code, ErrorCode::Denied, "row counts would reveal hidden rows");
    let near = said(&mallory, "SELECT * FROM vault.main.othe").await;
    assert!(!near.contains("other"), "the hint reveals a table's name: {near}");
    // A hidden table and a missing one must give the same error.
    for sql in
        ["SELECT * FROM {}", "EXPLAIN SELECT * FROM {}", "DESCRIBE {}", "SELECT id FROM people JOIN {} o USING (id)"]
    {
        for [hidden, none] in
            [["other", "never"], ["vault.main.other", "vault.main.never"], ["vault.other", "vault.never"]]
        {
            let of_hidden = said(&mallory, &sql.replace("{}", hidden)).await;
            let of_none = said(&mallory, &sql.replace("{}", none)).await;
            assert_eq!(of_hidden.replace("other", "never"), of_none);
            assert!(of_none.contains("GL1002"), "{of_none}");
        }
    }
    Ok(())
}

/// Statements that come again with other values run a plan that was kept. It must be one of their own principal, made
/// since the last change of policies.
#[tokio::test(flavor = "multi_thread")]
async fn a_plan_that_is_kept_shows_each_principal_what_they_may_see() -> anyhow::Result<()> {
    let vault = Vault::build().await?;
    let (admin, mallory) = (vault.mesh.connection(0).await?, vault.connect("mallory").await?);
    let people = [(1, "Nomen-1", true), (2, "Nomen-2", true), (3, "Hiddenrow-3", false), (4, "Hiddenrow-4", false)];
    for _ in 0..3 {
        for (id, name, northern) in people {
            let sql = format!("SELECT id, name FROM people WHERE id = {id}");
            assert!(said(&admin, &sql).await.contains(&format!("| {id}  | {name}")));
            let seen = said(&mallory, &sql).await;
            assert_eq!(seen.contains(&format!("| {id}  | *")), northern, "{seen}");
            check(&sql, &seen);
        }
    }
    let mut client = vault.raw(&vault.token("mallory").await?).await?;
    for (id, _, northern) in people.into_iter().chain(people) {
        let mut prepared = client.prepare("SELECT id, name FROM people WHERE id = $1".to_owned(), None).await?;
        let value: ArrayRef = Arc::new(Int64Array::from(vec![id]));
        prepared.set_parameters(RecordBatch::try_from_iter([("$1", value)])?)?;
        let info = prepared.execute().await?;
        let seen = fetched(&mut client, info).await.map_err(anyhow::Error::msg)?;
        assert_eq!(seen.contains(&format!("| {id}  | *")), northern, "{seen}");
        check("a prepared statement", &seen);
    }
    let text = r#"@tables("vault.main.people") forbid (principal == User::"mallory", action, resource);"#;
    admin.admin(&AdminCall::put(Resource::Policy { id: "nothing".into(), text: text.into() })).await?;
    for id in 1..=4 {
        let seen = said(&mallory, &format!("SELECT id, name FROM people WHERE id = {id}")).await;
        assert!(seen.contains("GL1002"), "{seen}");
    }
    Ok(())
}

/// Fetches a result as text, in which leaks can be found. Errors are returned as text too.
async fn fetched(client: &mut FlightSqlServiceClient<Channel>, info: FlightInfo) -> Result<String, String> {
    let mut text = format!("{:?}", info.schema);
    for endpoint in info.endpoint {
        let ticket = endpoint.ticket.unwrap_or_default();
        let stream = client.do_get(ticket).await.map_err(|e| e.to_string())?;
        let batches: Vec<_> =
            stream.try_collect().await.map_err(|e: arrow_flight::error::FlightError| e.to_string())?;
        text.push_str(&pretty_format_batches(&batches).map_err(|e| e.to_string())?.to_string());
    }
    Ok(text)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_of_the_gateway_needs_a_decision() -> anyhow::Result<()> {
    let vault = Vault::build().await?;
    let token = vault.token("nobody").await?;
    let mut nobody = vault.raw(&token).await?;
    let refused = |what: &str, text: &str| {
        let code = if what.contains("system") { "GL2003" } else { "GL1002" };
        assert!(text.contains(code), "{what} is not denied: {text}");
        check(what, text);
    };
    // Statements: executed, prepared, and with the ticket of another principal.
    for sql in [
        "SELECT * FROM people",
        "EXPLAIN SELECT * FROM people",
        "DESCRIBE people",
        "SELECT * FROM greylag.system.nodes",
    ] {
        refused(sql, &nobody.execute(sql.to_owned(), None).await.unwrap_err().to_string());
        refused(sql, &nobody.prepare(sql.to_owned(), None).await.err().map(|e| e.to_string()).unwrap_or_default());
    }
    let mut admin = vault.raw(&vault.mesh.token()?).await?;
    let info = admin.execute("SELECT * FROM people".to_owned(), None).await?;
    let stolen = fetched(&mut nobody, info).await.unwrap_err();
    assert!(stolen.contains("GL2001") || stolen.contains("GL2003"), "ticket of another principal: {stolen}");
    // Catalog calls succeed, but list nothing that the principal may not know of.
    let tables = CommandGetTables { include_schema: true, ..Default::default() };
    let infos = [
        nobody.get_catalogs().await?,
        nobody.get_db_schemas(CommandGetDbSchemas { catalog: None, db_schema_filter_pattern: None }).await?,
        nobody.get_tables(tables).await?,
        nobody.get_table_types().await?,
    ];
    for info in infos {
        let text = fetched(&mut nobody, info).await.map_err(anyhow::Error::msg)?;
        assert!(!text.contains("people") && !text.contains("vault") && !text.contains("other"), "{text}");
    }
    let keys =
        CommandGetPrimaryKeys { catalog: Some("vault".into()), db_schema: Some("main".into()), table: "people".into() };
    let keys = match nobody.get_primary_keys(keys).await {
        Ok(info) => fetched(&mut nobody, info).await.unwrap_or_else(|error| error),
        Err(error) => error.to_string(),
    };
    check("primary keys", &keys);
    // Every method of the Flight service below Flight SQL.
    let mut below = arrow_flight::flight_service_client::FlightServiceClient::new(
        Endpoint::from_shared(format!("http://{}", vault.mesh.gateway(0)?))?.connect().await?,
    );
    let with = |token: &str| -> tonic::metadata::MetadataValue<tonic::metadata::Ascii> {
        format!("Bearer {token}").parse().unwrap()
    };
    macro_rules! bare {
        ($method:ident, $body:expr) => {{
            let anonymous = below.$method(tonic::Request::new($body)).await.err().map(|s| s.to_string());
            assert!(
                anonymous.as_deref().is_some_and(|text| text.contains("GL2001")),
                "{}: {anonymous:?}",
                stringify!($method)
            );
            let mut request = tonic::Request::new($body);
            request.metadata_mut().insert("authorization", with(&token));
            let known = match below.$method(request).await {
                Ok(_) => String::new(),
                Err(status) => status.to_string(),
            };
            check(stringify!($method), &known);
            known
        }};
    }
    let no_command = || FlightDescriptor::new_cmd(Vec::new());
    for text in
        [bare!(get_flight_info, no_command()), bare!(get_schema, no_command()), bare!(poll_flight_info, no_command())]
    {
        assert!(text.contains("GL"), "{text}");
    }
    assert!(bare!(do_get, Ticket::new(Vec::new())).contains("GL"));
    bare!(list_flights, Criteria::default());
    // Every action that the server lists.
    let mut request = tonic::Request::new(arrow_flight::Empty {});
    request.metadata_mut().insert("authorization", with(&token));
    let listed: Vec<_> = below.list_actions(request).await?.into_inner().try_collect().await?;
    assert!(!listed.is_empty());
    for action in listed {
        bare!(do_action, Action::new(action.r#type.clone(), Vec::new()));
    }
    let nobody = Connection::with_options(&vault.mesh.gateway(0)?, &token, SessionOptions::default()).await?;
    for call in [
        AdminCall::ListJoinTokens,
        AdminCall::SaveSnapshot { from: 0 },
        AdminCall::SaveBackup { from: 0 },
        AdminCall::DeleteResource { id: ResourceId::Policy("no-ssn".into()) },
        AdminCall::ListKeys { after: None },
    ] {
        assert_eq!(nobody.admin(&call).await.unwrap_err().code, ErrorCode::Denied, "{call:?}");
    }
    // The audit shows all of this after a moment: each statement twice, and each administrative call.
    let admin = vault.mesh.connection(0).await?;
    let denied = "SELECT kind, action, statement, code FROM greylag.system.audit \
                  WHERE principal = 'nobody' AND outcome = 'denied' AND client = '127.0.0.1'";
    let started = Instant::now();
    loop {
        let rows = admin.query(denied).await?;
        if rows.iter().map(RecordBatch::num_rows).sum::<usize>() >= 2 * 4 + 4 {
            break;
        }
        let patience = Duration::from_secs(20);
        anyhow::ensure!(started.elapsed() < patience, "{}", pretty_format_batches(&rows)?);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
