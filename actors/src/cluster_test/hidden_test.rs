//! Nothing reveals hidden data: no name, no metric and no result of another principal.

use arrow::datatypes::UInt64Type;
use greylag_governance::audit::{AuditRecord, Outcome};
use greylag_protocol::{
    JobId,
    principal::attribute,
    state::{Budget, GovernanceSettings},
    statement::JobState,
};

use super::{
    governance_test::{govern, put_key},
    *,
};

/// A column of a batch as text, NULL as `None`.
fn texts(batch: &RecordBatch, column: &str) -> Vec<Option<String>> {
    let column = batch.column_by_name(column).unwrap();
    let numbers = column.as_primitive_opt::<UInt64Type>();
    let text = |row| match numbers {
        Some(numbers) => numbers.value(row).to_string(),
        None => column.as_string::<i32>().value(row).to_owned(),
    };
    (0..batch.num_rows()).map(|row| column.is_valid(row).then(|| text(row))).collect()
}

/// A column of a system table.
async fn shown(world: &World, reader: &Session, table: &str, column: &str) -> Vec<Option<String>> {
    let batches = world.rows(reader, &format!("system {table}")).await.unwrap();
    batches.iter().flat_map(|batch| texts(batch, column)).collect()
}

/// A column of a finished statement's row in `system.queries`.
async fn of_statement(world: &World, reader: &Session, sql: &str, column: &str) -> Option<String> {
    let batches = world.rows(reader, "system queries").await.unwrap();
    let mut rows = batches.iter().flat_map(|batch| texts(batch, "sql").into_iter().zip(texts(batch, column)));
    let found = rows.find(|(text, _)| text.as_deref() == Some(sql));
    found.unwrap_or_else(|| panic!("`{sql}` is not shown to {}", reader.principal.id)).1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_must_not_be_known_is_like_one_that_is_not_there() {
    let world = World::with_edges(1, 100, Limits::default()).await;
    world.drop_policy("anybody-reads").await;
    let statements = world.statements();
    let mut said = Vec::new();
    for table in ["a", "b"] {
        let sql = format!("stream {table}");
        let run = world.run(&anybody(), &sql).await.err().unwrap();
        let described = statements.describe(&anybody(), &sql, None).await.err().unwrap();
        assert_eq!(run, described);
        said.push((run.code, run.message.replace(&format!("`{table}`"), "`x`"), run.source, run.node));
    }
    assert_eq!(said[0], said[1], "one table exists, the other does not");
    assert_eq!(said[0].0, ErrorCode::UnknownTable);
    // A principal that may list the table is told that it may not read it.
    world.put_policy("lists", r#"permit (principal, action == Action::"describe", resource);"#).await;
    assert_eq!(world.run(&anybody(), "stream a").await.err().unwrap().code, ErrorCode::Denied);
    assert_eq!(world.run(&anybody(), "stream b").await.err().unwrap().code, ErrorCode::UnknownTable);
    // The audit log records the requested table.
    let denied = || {
        let recent = world.node(0).ctx().audit.recent();
        let of_a = |record: &AuditRecord| match record {
            AuditRecord::Statement(s) => s.outcome == Outcome::Denied && s.facts.tables[0].table == "a.main.t",
            _ => false,
        };
        recent.iter().filter(|recorded| of_a(&recorded.record)).count()
    };
    until("all three are recorded as denied", || denied() == 3).await;
    drop(statements);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_statement_reads_is_not_told_where_policies_keep_rows_back() {
    let world = World::with_edges(1, 2_000, Limits::default()).await;
    world.rows(&anybody(), "stream a").await.unwrap();
    for column in ["rows", "cost", "execution_us"] {
        assert!(of_statement(&world, &anybody(), "stream a", column).await.is_some(), "{column}: nothing is hidden");
    }
    let hide = r#"forbid (principal == User::"ada", action, resource is Row in Source::"a") when { resource.k > 10 };"#;
    world.put_policy("few", hide).await;
    world.rows(&anybody(), "collect a").await.unwrap();
    let (ada, root) = (anybody(), admin());
    assert_eq!(of_statement(&world, &ada, "collect a", "rows").await.as_deref(), Some("2000"));
    for column in ["cost", "execution_us", "planning_us"] {
        assert_eq!(of_statement(&world, &ada, "collect a", column).await, None, "{column}");
        assert!(of_statement(&world, &root, "collect a", column).await.is_some(), "{column}");
    }
    let read = shown(&world, &ada, "subqueries", "rows").await;
    assert!(read.contains(&None) && read.contains(&Some("2000".into())), "{read:?}");
    assert!(shown(&world, &ada, "usage", "microcredits").await.iter().all(Option::is_none));
    // The estimate is 1,000 rows. If policies hide rows from a principal, the estimate does not reject its statement,
    // and the error does not reveal how much was read.
    for (rows_max, refused) in [(900, true), (2_000, false)] {
        let budgets = vec![Budget { rows_max: Some(rows_max), ..Budget::default() }];
        let settings = Box::new(GovernanceSettings { budgets, ..GovernanceSettings::default() });
        world.put(Resource::Governance(settings)).await;
        let requested = world.source.requested().len();
        let outcome = world.rows(&ada, "build a").await;
        assert!(world.source.requested().len() > requested, "the statement starts");
        assert_eq!(outcome.is_err(), refused);
        if let Err(error) = outcome {
            assert_eq!(error.code, ErrorCode::BudgetExceeded);
            assert!(!error.message.contains(|c: char| c.is_ascii_digit()), "{error}");
        }
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_peoples_statements_are_shown_without_values_and_figures() {
    let world = World::with_edges(1, 100, Limits::default()).await;
    world.rows(&anybody(), "some a 42").await.unwrap();
    let eve = session("eve", &[], options());
    for (reader, text, rows) in
        [(&anybody(), "some a 42", Some("42")), (&admin(), "some a ?", Some("42")), (&eve, "some a ?", None)]
    {
        assert_eq!(of_statement(&world, reader, text, "rows").await.as_deref(), rows, "{}", reader.principal.id);
    }
    world.stop().await;
}

fn of(organisation: &str, credential: &str) -> Session {
    let mut session = anybody();
    let attributes = [(attribute::ORGANISATION, organisation), (attribute::CREDENTIAL, credential)];
    session.principal.attributes = attributes.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    session
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kept_result_is_its_whole_owners_and_is_decided_about_when_it_is_given() {
    let world = World::with_edges(1, 300, Limits::default()).await;
    let (here, there) = (world.statements(), world.node(1).statements());
    let (ada, namesake) = (of("clinic", "key:k1"), of("lab", "key:k1"));
    put_key(&world, "k1", &ada.principal).await;
    let job = JobId(uuid::Uuid::from_u128(1));
    let run = || async {
        here.submit(&ada, job, "stream a", None).await.unwrap();
        let done = here.progress(&ada, job, PATIENCE).await.unwrap().unwrap();
        assert_eq!((done.rows, done.state), (300, JobState::Done));
    };
    run().await;
    // A principal `ada` of another organisation, at either coordinator.
    for statements in [&here, &there] {
        assert_eq!(statements.progress(&namesake, job, Duration::ZERO).await.unwrap(), None);
        assert!(!statements.cancel_job(&namesake, job).await.unwrap());
    }
    assert!(here.results(&namesake, job).await.unwrap().is_none());
    // After a policy change that does not affect her, she keeps access.
    world.put_policy("others", r#"forbid (principal == User::"eve", action, resource is Row);"#).await;
    let mut reading = here.results(&ada, job).await.unwrap().unwrap();
    assert!(reading.batches.next().await.unwrap().is_ok());
    // A policy that hides rows ends the read and deletes the result.
    world
        .put_policy("few", r#"forbid (principal, action, resource is Row in Source::"a") when { resource.k > 10 };"#)
        .await;
    assert_eq!(reading.batches.next().await.unwrap().unwrap_err().code, ErrorCode::StaleDecision);
    assert!(here.results(&ada, job).await.unwrap().is_none());
    drop(reading);
    run().await;
    // If all access is denied, the other coordinator denies it too.
    world.put_policy("none", r#"forbid (principal, action, resource is Row in Source::"a");"#).await;
    assert_eq!(there.progress(&ada, job, Duration::ZERO).await.unwrap(), None);
    world.drop_policy("none").await;
    // A result created with a key is deleted with that key, even if the reader uses another one.
    run().await;
    let mut reading = here.results(&ada, job).await.unwrap().unwrap();
    assert!(reading.batches.next().await.unwrap().is_ok());
    govern(&world, GovernCommand::RevokeKey { id: "k1".into(), now_unix_ms: 5 }).await;
    assert_eq!(reading.batches.next().await.unwrap().unwrap_err().code, ErrorCode::Unauthenticated);
    assert!(here.results(&of("clinic", ""), job).await.unwrap().is_none());
    drop((here, there, reading));
    world.stop().await;
}

/// The `comment` that `system.columns` shows for a column of a system table, or `None` if it does not list the column.
async fn find_description(world: &World, reader: &Session, table: &str, column: &str) -> Option<String> {
    let batches = world.rows(reader, "system columns").await.unwrap();
    let batch = arrow::compute::concat_batches(batches[0].schema_ref(), &batches).unwrap();
    let schemas = texts(&batch, "schema");
    let tables = texts(&batch, "table");
    let names = texts(&batch, "name");
    let row = (0..batch.num_rows()).find(|&row| {
        schemas[row].as_deref() == Some("system")
            && tables[row].as_deref() == Some(table)
            && names[row].as_deref() == Some(column)
    })?;
    Some(texts(&batch, "comment").remove(row).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn system_columns_are_described_to_readers_who_may_know_of_them() {
    let world = World::with_edges(1, 100, Limits::default()).await;
    world.drop_policy("anybody-reads").await;
    let hides_plan = r#"@tables("greylag.system.queries")
        forbid (principal, action, resource == Column::"greylag.system.queries.plan");"#;
    world.put_policy("hides-plan", hides_plan).await;

    let status = find_description(&world, &admin(), "nodes", "status").await.unwrap();
    assert_eq!(status, "The node's membership status: `up`, `down` or `draining`.");
    let door = find_description(&world, &admin(), "nodes", "door").await.unwrap();
    assert_eq!(door, "This column is a deprecated name of `gateway`.");
    let state = find_description(&world, &admin(), "query_history", "state").await.unwrap();
    assert_eq!(find_description(&world, &anybody(), "queries", "state").await, Some(state));

    assert_eq!(find_description(&world, &anybody(), "nodes", "status").await, None);
    assert_eq!(find_description(&world, &anybody(), "queries", "plan").await, None);
    world.stop().await;
}
