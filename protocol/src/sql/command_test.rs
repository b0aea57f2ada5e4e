//! Tables of what clients send, and properties of the parser on random statements.

#![allow(clippy::unwrap_used, clippy::panic)]

use proptest::{
    prelude::*,
    sample::select,
    test_runner::{Config, RngSeed},
};
use uuid::Uuid;

use super::{
    AdminCommand, Command, CopyFormat,
    Handler::{self, Connection, Coordinator, Session},
    Isolation, Listing, Tokens,
};
use crate::{
    ErrorCode, QueryId,
    state::{Materialization, Resource, ResourceId},
};

fn parse(sql: &str, handler: Handler) -> Command {
    Command::parse(sql, handler).unwrap().unwrap_or_else(|| panic!("`{sql}` is passed on"))
}

fn make_set(name: &str, value: Option<&str>) -> Command {
    Command::Set { name: name.into(), value: value.map(Into::into) }
}

fn list_connection_cases() -> Vec<(&'static str, Command)> {
    let fetch = |count, skip| Command::Fetch { cursor: "c".into(), count, skip };
    vec![
        ("begin", Command::Begin(None)),
        ("BEGIN READ ONLY", Command::Begin(None)),
        ("START TRANSACTION ISOLATION LEVEL READ COMMITTED", Command::Begin(Some(Isolation::ReadCommitted))),
        ("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY", Command::Begin(Some(Isolation::RepeatableRead))),
        ("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", Command::SetIsolation(Isolation::RepeatableRead)),
        ("END", Command::Commit),
        ("ABORT", Command::Rollback),
        ("ROLLBACK TO SAVEPOINT x", Command::RollbackTo),
        ("RELEASE \"_pg3_1\"", Command::Release),
        ("SET extra_float_digits = 3", make_set("extra_float_digits", Some("3"))),
        ("SET SESSION datestyle TO 'ISO'", make_set("datestyle", Some("ISO"))),
        ("SET TIME ZONE LOCAL", make_set("timezone", None)),
        ("SET TIME ZONE INTERVAL '-03:30' HOUR TO MINUTE", make_set("timezone", Some("<-03:30>+03:30"))),
        ("set search_path to \"A b\", public", make_set("search_path", Some("A b, public"))),
        ("SET TIME ZONE 'UTC'", make_set("timezone", Some("UTC"))),
        ("SET NAMES 'UTF8'", make_set("client_encoding", Some("UTF8"))),
        ("SET statement_timeout = -1", make_set("statement_timeout", Some("-1"))),
        ("SET a TO DEFAULT", make_set("a", None)),
        ("SET a TO 'default'", make_set("a", Some("default"))),
        ("RESET TIME ZONE", make_set("timezone", None)),
        ("RESET ALL", Command::ResetAll),
        ("SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY", Command::Nothing("SET")),
        (
            "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL REPEATABLE READ",
            make_set("default_transaction_isolation", Some("repeatable read")),
        ),
        ("SHOW TRANSACTION ISOLATION LEVEL", Command::Show("transaction_isolation".into())),
        ("DISCARD ALL", Command::DiscardAll),
        ("DISCARD PLANS", Command::Nothing("DISCARD")),
        ("DEALLOCATE PREPARE ALL", Command::Deallocate(None)),
        ("DEALLOCATE s1", Command::Deallocate(Some("s1".into()))),
        ("FETCH FORWARD ALL FROM \"c\"", fetch(None, false)),
        ("fetch 2 in c", fetch(Some(2), false)),
        ("FETCH c", fetch(Some(1), false)),
        ("MOVE NEXT FROM c", fetch(Some(1), true)),
        ("CLOSE ALL", Command::Close(None)),
    ]
}

fn list_session_cases() -> Vec<(&'static str, Command)> {
    let rows = |value| make_set("greylag.batch_rows", value);
    vec![
        ("SET greylag.batch_rows = 100", rows(Some("100"))),
        ("/* c */ SET greylag.batch_rows = 100", rows(Some("100"))),
        ("set GREYLAG.batch_rows='100';", rows(Some("100"))),
        (" Set Session greylag.batch_rows TO 100 ;; ", rows(Some("100"))),
        (
            "SET LOCAL greylag.batch_rows = DEFAULT;",
            Command::SetLocal { name: "greylag.batch_rows".into(), value: None },
        ),
        ("RESET greylag.batch_rows;", rows(None)),
        ("SET greylag.search_path = my-shop, \"B\"", make_set("greylag.search_path", Some("my-shop, B"))),
        ("SET greylag.search_path = ''", make_set("greylag.search_path", Some(""))),
        ("SHOW greylag.delivery; -- why", Command::Show("greylag.delivery".into())),
    ]
}

fn list_coordinator_cases() -> Vec<(&'static str, Command)> {
    let drop = |id, if_exists| Command::Admin(AdminCommand::Drop { id, if_exists });
    let kill = Command::Admin(AdminCommand::Kill(QueryId(Uuid::from_u128(7))));
    vec![
        ("kill query '00000000-0000-0000-0000-000000000007';", kill),
        ("DROP VIEW views.Busy", drop(ResourceId::View("busy".into()), false)),
        ("DROP POLICY IF EXISTS \"A-1\";", drop(ResourceId::Policy("A-1".into()), true)),
        ("SHOW SOURCES;", Command::List(Listing::Sources)),
        ("show queries", Command::List(Listing::Queries)),
    ]
}

/// Each statement with a handler that takes it.
fn list_cases() -> Vec<(Handler, &'static str, Command)> {
    let tables = [
        (Connection, list_connection_cases()),
        (Connection, list_session_cases()),
        (Session, list_session_cases()),
        (Coordinator, list_coordinator_cases()),
    ];
    let flatten = |(handler, cases): (_, Vec<_>)| cases.into_iter().map(move |(sql, command)| (handler, sql, command));
    tables.into_iter().flat_map(flatten).collect()
}

#[test]
fn parses_what_clients_send() {
    for (handler, sql, command) in list_cases() {
        assert_eq!(parse(sql, handler), command, "{sql}");
    }
}

#[test]
fn passes_on_the_statements_of_other_handlers_unchecked() {
    let queries =
        ["", "SELECT 1", "(SELECT 1)", "SHOW TABLES", "SHOW views x", "KILL", "CREATE TABLE t", "DROP TABLE t"];
    let cases: [(Handler, &[&str]); 3] = [
        (Session, &["SET x = 1", "set", "SHOW greylagx", "BEGIN", "COPY t TO '/tmp/x'", "DROP VIEW"]),
        (Connection, &["SHOW SOURCES", "DROP VIEW", "KILL QUERY 5"]),
        (Coordinator, &["SET greylag.delivery =", "LISTEN x", "COPY t TO '/tmp/x'"]),
    ];
    for (handler, others) in cases {
        for sql in queries.iter().chain(others) {
            assert_eq!(Command::parse(sql, handler).unwrap(), None, "{handler:?}: {sql}");
        }
    }
}

#[test]
fn refuses_invalid_and_unsupported_commands() {
    let cases = [
        (Session, "SET greylag.delivery", ErrorCode::Syntax),
        (Session, "SET greylag.delivery = ;", ErrorCode::Syntax),
        (Session, "SET greylag.delivery = (SELECT 1)", ErrorCode::Syntax),
        (Session, "SET greylag.delivery = spooled; SELECT 1", ErrorCode::Syntax),
        (Session, "RESET greylag.delivery; SELECT 1", ErrorCode::Syntax),
        (Session, "SHOW greylag.delivery now", ErrorCode::Syntax),
        (Connection, "BEGIN ISOLATION LEVEL SERIALIZABLE", ErrorCode::Unsupported),
        (Connection, "SET x =", ErrorCode::Syntax),
        (Connection, "DECLARE c CURSOR SELECT 1", ErrorCode::Syntax),
        (Connection, "FETCH BACKWARD 2 FROM c", ErrorCode::Unsupported),
        (Connection, "FETCH -2 FROM c", ErrorCode::Unsupported),
        (Connection, "FETCH 99999999999999999999 FROM c", ErrorCode::Syntax),
        (Connection, "COPY t FROM STDIN", ErrorCode::ReadOnly),
        (Connection, "COPY t TO '/tmp/x'", ErrorCode::Unsupported),
        (Connection, "COPY t", ErrorCode::Syntax),
        (Connection, "COPY TO STDOUT", ErrorCode::Syntax),
        (Connection, "COPY t TO STDOUT (FORMAT parquet)", ErrorCode::Unsupported),
        (Connection, "COPY t TO STDOUT (DELIMITER 'ab')", ErrorCode::Unsupported),
        (Connection, "COPY t TO STDOUT (FORCE_QUOTE *)", ErrorCode::Unsupported),
        (Connection, "COPY t TO STDOUT (ENCODING 'latin1')", ErrorCode::Unsupported),
        (Connection, "LISTEN x", ErrorCode::Unsupported),
        (Coordinator, "KILL QUERY", ErrorCode::Syntax),
        (Coordinator, "KILL QUERY 5", ErrorCode::Syntax),
        (Coordinator, "CREATE VIEW v SELECT 1", ErrorCode::Syntax),
        (Coordinator, "CREATE VIEW v MEASURES (a AS sum(b) AS SELECT 1", ErrorCode::Syntax),
        (Coordinator, "CREATE VIEW v MEASURES (a AS sum(b), a AS min(b)) AS SELECT 1", ErrorCode::Syntax),
        (
            Coordinator,
            "CREATE MATERIALIZED VIEW v REFRESH AT '06:00' REFRESH AT '18:00' AS SELECT 1",
            ErrorCode::Syntax,
        ),
        (Coordinator, "CREATE MATERIALIZED VIEW v UNIQUE KEY (a) IN m UNIQUE KEY (b) AS SELECT 1", ErrorCode::Syntax),
        (Coordinator, "CREATE SOURCE a WITH ()", ErrorCode::Syntax),
        (Coordinator, "DROP VIEW", ErrorCode::Syntax),
        (Coordinator, "DROP VIEW a, b", ErrorCode::Syntax),
        (Coordinator, "DROP QUOTA clinic", ErrorCode::InvalidResource),
    ];
    for (handler, sql, code) in cases {
        assert_eq!(Command::parse(sql, handler).unwrap_err().code, code, "{sql}");
    }
}

#[test]
fn refuses_a_command_that_is_cut_off() {
    for (handler, sql, end) in [
        (Handler::Connection, "SET ROLE 'bob", "'"),
        (Handler::Connection, "SAVEPOINT \"a", "\""),
        (Handler::Connection, "COMMIT /* and chain", "*/"),
        (Handler::Coordinator, "DROP VIEW \"sales", "\""),
    ] {
        assert!(Command::parse(sql, handler).is_err(), "{sql}");
        assert!(Command::parse(&format!("{sql}{end}"), handler).unwrap().is_some());
    }
}

#[test]
fn declare_keeps_the_text_of_its_query() {
    for (sql, hold, binary) in [
        ("DECLARE c CURSOR FOR SELECT 'A'", false, false),
        ("DECLARE c CURSOR WITHOUT HOLD FOR SELECT 'A'", false, false),
        ("declare \"c\" binary no scroll cursor with hold for SELECT 'A'", true, true),
    ] {
        let expected = Command::Declare { cursor: "c".into(), query: "SELECT 'A'".into(), hold, binary };
        assert_eq!(parse(sql, Connection), expected, "{sql}");
    }
}

#[test]
fn copy_takes_a_query_or_a_table_and_both_notations_of_options() {
    let text = CopyFormat::Text { delimiter: '\t', null: "\\N".into(), header: false };
    let csv = |delimiter, header| CopyFormat::Csv {
        delimiter,
        null: String::new(),
        header,
        quote: '"',
        guards_formulas: false,
    };
    for (sql, query, format) in [
        ("COPY (SELECT a FROM t WHERE b = ')' ) TO STDOUT", "SELECT a FROM t WHERE b = ')' ", text),
        ("copy s.t to stdout WITH (FORMAT csv, HEADER true)", "SELECT * FROM s.t", csv(',', true)),
        ("COPY t TO STDOUT with csv header delimiter as ';'", "SELECT * FROM t", csv(';', true)),
        ("COPY t TO STDOUT (FORMAT CSV, HEADER false, ENCODING 'UTF8')", "SELECT * FROM t", csv(',', false)),
        ("COPY t (a, \"B\") TO STDOUT (FORMAT binary)", "SELECT a, \"B\" FROM t", CopyFormat::Binary),
    ] {
        assert_eq!(parse(sql, Connection), Command::Copy { query: query.into(), format }, "{sql}");
    }
}

#[test]
fn create_declares_a_view_or_a_source() {
    let create = |sql| match parse(sql, Coordinator) {
        Command::Admin(AdminCommand::Create { resource, replace }) => (resource, replace),
        other => panic!("{other:?}"),
    };
    let sql = "CREATE OR REPLACE VIEW views.Busy COMMENT 'it''s busy' AS\nSELECT 1 AS \"A\" -- why\n;";
    let (Resource::View(view), true) = create(sql) else { panic!("{sql}") };
    assert_eq!((view.name.as_str(), view.description.as_deref()), ("busy", Some("it's busy")));
    assert_eq!(view.sql, "SELECT 1 AS \"A\" -- why");
    let sql = "CREATE VIEW v MEASURES (revenue AS sum(a * (b + 1)), n AS count(*)) AS SELECT 1";
    let (Resource::View(view), false) = create(sql) else { panic!("{sql}") };
    assert_eq!((view.measures["revenue"].as_str(), view.measures["n"].as_str()), ("sum(a * (b + 1))", "count(*)"));
    let sql = "CREATE SOURCE shop USING postgres WITH (url = 'file:/x', \"schemas\" = 'a,b')";
    let (Resource::Source(spec), false) = create(sql) else { panic!("{sql}") };
    assert_eq!((spec.kind.as_str(), spec.options["schemas"].as_str()), ("postgres", "a,b"));
}

#[test]
fn an_invalid_option_of_a_source_is_not_quoted() {
    for options in ["url = \"secret\"", "url 'secret'", "'secret'"] {
        let sql = format!("CREATE SOURCE a USING postgres WITH ({options})");
        let error = Command::parse(&sql, Coordinator).unwrap_err();
        assert!(error.code == ErrorCode::Syntax && !error.message.contains("secret"), "{error}");
    }
}

#[test]
fn drop_takes_every_kind_of_named_resource() {
    let mut kinds = Vec::new();
    for kind in ResourceId::NAMED_KINDS {
        let name = if kind == "quota" { "\"clinic/day\"" } else { "clinic" };
        let Command::Admin(AdminCommand::Drop { id, .. }) = parse(&format!("DROP {kind} {name}"), Coordinator) else {
            panic!("{kind}")
        };
        // A new variant does not compile until it is listed here.
        kinds.push(match id {
            ResourceId::Source(_) => "source",
            ResourceId::Policy(_) => "policy",
            ResourceId::Tag(_) => "tag",
            ResourceId::Attribute(_) => "attribute",
            ResourceId::Quota(_) => "quota",
            ResourceId::View(_) => "view",
            ResourceId::Term(_) => "term",
            ResourceId::Description(_) => "description",
            ResourceId::Dashboard(_) => "dashboard",
            ResourceId::Contract(_) => "contract",
            ResourceId::Organisation(_) => "organisation",
            ResourceId::Trigger(_) => "trigger",
            ResourceId::User(_) => "user",
            ResourceId::Pool(_) => "pool",
            ResourceId::Governance => "governance",
        });
    }
    assert_eq!(kinds, ResourceId::NAMED_KINDS);
}

#[test]
fn comments_name_their_object_in_parts() {
    use crate::sql::Commented::{Column, Source, Table};
    for (sql, on, name, text) in [
        ("COMMENT ON SOURCE Shop IS 'it''s ours'", Source, &["shop"][..], Some("it's ours")),
        ("comment on view views.busy is NULL;", Table, &["views", "busy"], None),
        ("COMMENT ON TABLE pg.\"shop.eu\".\"Prices\" IS ''", Table, &["pg", "shop.eu", "Prices"], None),
        ("COMMENT ON COLUMN \"A\" . b.is IS $$x$$", Column, &["A", "b", "is"], Some("x")),
    ] {
        let (name, text) = (name.iter().map(|part| (*part).to_owned()).collect(), text.map(str::to_owned));
        assert_eq!(parse(sql, Coordinator), Command::Admin(AdminCommand::Comment { on, name, text }), "{sql}");
    }
    for rest in ["IS 'a'", "a. IS 'a'", "a..b IS 'a'", ".a IS 'a'", "a", "a IS 1", "a IS 'a' b", "\"a\"\t\"b\" IS NULL"]
    {
        let error = Command::parse(&format!("COMMENT ON TABLE {rest}"), Coordinator).err();
        assert_eq!(error.map(|error| error.code), Some(ErrorCode::Syntax), "{rest}");
    }
    assert_eq!(Command::parse("COMMENT ON INDEX a IS 'a'", Coordinator), Ok(None));
}

#[test]
fn types_and_arguments_of_prepared_statements_stay_text() {
    let types = vec!["numeric(6, 2)".into(), "int[]".into()];
    let prepare = Command::Prepare { name: "p".into(), types, query: "SELECT $1".into() };
    let execute = Command::Execute { name: "p".into(), arguments: vec!["ARRAY[1, 2]".into(), "',)'".into()] };
    let parse = |sql| Command::parse(sql, Handler::Connection).map_err(|error| error.code);
    assert_eq!(parse("PREPARE p (numeric(6, 2), int[]) AS SELECT $1"), Ok(Some(prepare)));
    assert_eq!(parse("EXECUTE p (ARRAY[1, 2], ',)' /* ) */)"), Ok(Some(execute)));
    for wrong in ["PREPARE p", "EXECUTE p (", "EXECUTE p (1,)", "EXECUTE p (1])", "EXECUTE p (1) 2", "EXECUTE p (1; 2)"]
    {
        assert_eq!(parse(wrong), Err(ErrorCode::Syntax), "{wrong}");
    }
}

const BEGINNINGS: &str = "SET|SET greylag.a|SET LOCAL greylag.a =|RESET|RESET greylag.a|SHOW|SHOW greylag.a|BEGIN|\
    DECLARE c|FETCH|COPY|COPY t TO STDOUT|CREATE VIEW v|CREATE VIEW v MEASURES (a AS|CREATE SOURCE s USING k WITH (|\
    PREPARE p (|EXECUTE p (|DROP|DROP quota|KILL QUERY";
const FRAGMENTS: &str = "(|)|,|;|=|-|'|\"|$$|$|/*|*/|--|E'\\|'é'|\"İ\"|7|a|as|to|for|from|all|default|stdout|with|\
    hold|null|delimiter|views|time|zone|transaction|isolation|serializable";

proptest! {
    #![proptest_config(Config { cases: 2_000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn comments_blanks_and_case_do_not_change_a_command(
        case in 0..list_cases().len(),
        gaps in prop::collection::vec(select(vec![" ", "\n\t", " /* ; /* ' */ */ ", " -- \"\n"]), 1..5),
        is_upper in any::<bool>(),
    ) {
        let (handler, sql, command) = list_cases().swap_remove(case);
        let mut respelled = String::new();
        for ((_, begin, end), gap) in Tokens::of(sql).zip(gaps.iter().cycle()) {
            let token = &sql[begin..end];
            respelled += gap;
            respelled += &if is_upper && !token.starts_with(['\'', '"']) { token.to_uppercase() } else { token.into() };
        }
        prop_assert_eq!(parse(&respelled, handler), command, "{}", respelled);
    }

    #[test]
    fn handlers_agree_on_any_text(
        beginning in select(BEGINNINGS.split('|').collect::<Vec<_>>()),
        fragments in prop::collection::vec(select(FRAGMENTS.split('|').collect::<Vec<_>>()), 0..8),
    ) {
        let sql = format!("{beginning} {}", fragments.join(" "));
        let [session, connection, coordinator] =
            [Session, Connection, Coordinator].map(|handler| Command::parse(&sql, handler).map_err(|error| error.code));
        prop_assert!(session == Ok(None) || session == connection, "{}", sql);
        prop_assert!(coordinator == Ok(None) || connection == Ok(None), "{}", sql);
    }
}

#[test]
fn the_clauses_of_a_materialized_view_come_in_any_order() {
    let expected = Materialization {
        source: "store".into(),
        every_ms: Some(300_000),
        incremental_by: Some("Day".into()),
        ..Default::default()
    };
    for interval in ["5 minutes", "5m", "'5 Minutes'", "INTERVAL '5' MINUTE", "interval '300 seconds'"] {
        let mut clauses = [&format!("REFRESH EVERY {interval}"), "IN store", "INCREMENTAL BY \"Day\""];
        for _ in 0..clauses.len() {
            clauses.rotate_left(1);
            let sql = format!("CREATE MATERIALIZED VIEW views.v {} COMMENT 'c' AS SELECT 1;", clauses.join(" "));
            let Command::Admin(AdminCommand::Create { resource: Resource::View(view), .. }) = parse(&sql, Coordinator)
            else {
                panic!("{sql}")
            };
            assert_eq!((&*view.name, &*view.sql, view.materialized.as_ref()), ("v", "SELECT 1", Some(&expected)));
            for end in "CREATE MATERIALIZED VIEW".len()..sql.find(" AS ").unwrap() {
                assert!(Command::parse(&sql[..end], Coordinator).is_err(), "{}", &sql[..end]);
            }
        }
    }
    for clause in ["REFRESH", "REFRESH EVERY 5", "REFRESH EVERY 1 month", "REFRESH EVERY 1h 5m", "INCREMENTAL n"] {
        assert!(
            Command::parse(&format!("CREATE MATERIALIZED VIEW v {clause} AS SELECT 1"), Coordinator).is_err(),
            "{clause}"
        );
    }
}

#[test]
fn an_interval_of_zero_is_read_with_its_unit() {
    let create = |interval: &str| format!("CREATE MATERIALIZED VIEW v REFRESH EVERY {interval} AS SELECT 1");
    for interval in ["0 seconds", "INTERVAL '0' MINUTE", "0"] {
        assert_eq!(parse(&create(interval), Coordinator), parse(&create("'0s'"), Coordinator), "{interval}");
    }
}

#[test]
fn the_spellings_of_other_systems_are_read() {
    for (theirs, ours) in [
        ("CREATE MATERIALIZED VIEW v AS SELECT 1 With Data; -- end", "CREATE MATERIALIZED VIEW v AS SELECT 1"),
        ("REFRESH MATERIALIZED VIEW CONCURRENTLY v WITH DATA", "REFRESH MATERIALIZED VIEW v"),
        ("COMMENT ON MATERIALIZED VIEW v IS 'c'", "COMMENT ON VIEW v IS 'c'"),
    ] {
        assert_eq!(parse(theirs, Coordinator), parse(ours, Coordinator));
    }
    let query = "WITH data AS (SELECT 1) SELECT 'with data' FROM data";
    let created = parse(&format!("CREATE MATERIALIZED VIEW IF NOT EXISTS if AS {query}"), Coordinator);
    let Command::Admin(AdminCommand::CreateIfMissing(Resource::View(view))) = created else { panic!("{created:?}") };
    assert_eq!((&*view.name, &*view.sql), ("if", query));
    for (sql, code) in [
        ("CREATE MATERIALIZED VIEW v AS SELECT 1 WITH NO DATA", ErrorCode::Unsupported),
        ("CREATE OR REPLACE VIEW IF NOT EXISTS v AS SELECT 1", ErrorCode::Syntax),
    ] {
        assert_eq!(Command::parse(sql, Coordinator).unwrap_err().code, code, "{sql}");
    }
}
