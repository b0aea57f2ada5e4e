//! Nests the constructs of `nesting.txt` in themselves and in each other. A few levels return rows. Many levels return
//! rows, are rejected or stop at their deadline; work that doubles with each level unnoticed would take days.

use std::{
    sync::{Arc, mpsc},
    time::Duration,
};

use arrow::array::Int64Array;
use futures::TryStreamExt;
use greylag_ports::{planner::QueryEngine, stop::Stop};
use greylag_protocol::{ErrorCode, Result, schema::Dialect::Sqlite, statement::SessionOptions};
use proptest::{
    collection::vec,
    sample::select,
    strategy::{Strategy, ValueTree},
    test_runner::TestRunner,
};
use tokio::{runtime::Runtime, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    compare::rows,
    data::Table,
    world::{World, grant},
};

const DEADLINE: Duration = Duration::from_millis(60);
/// Far more than any statement needs to end, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);
/// Depths to try, until the parser accepts one.
const DEPTHS: [usize; 5] = [40, 30, 22, 16, 11];

fn list_constructs(section: &str) -> Vec<&'static str> {
    let lines = include_str!("nesting.txt").lines().skip_while(|line| *line != section).skip(1);
    lines.take_while(|line| !line.is_empty()).collect()
}

/// Applies the constructs in turn.
fn nest(constructs: &[&str], depth: usize, lowest: &str) -> String {
    let levels = (1..=depth).zip(constructs.iter().cycle());
    levels.fold(lowest.to_owned(), |below, (level, text)| text.replace('§', &level.to_string()).replace('@', &below))
}

fn nest_expressions(constructs: &[&str], depth: usize) -> String {
    format!("select {} as x from t", nest(constructs, depth, "x"))
}

fn nest_queries(constructs: &[&str], depth: usize) -> String {
    nest(constructs, depth, "select x from t")
}

/// Each level is a common table, so that the text is flat.
fn chain_queries(constructs: &[&str], depth: usize) -> String {
    let tables = (1..=depth).zip(constructs.iter().cycle()).map(|(level, text)| {
        let query = text.replace('§', &level.to_string()).replace('@', &format!("select x from c{}", level - 1));
        format!(", c{level} as ({query})")
    });
    format!("with c0 as (select x from t){} select x from c{depth} where x > 0", tables.collect::<String>())
}

/// Only the optimizer nests these expressions.
fn chain_expressions(constructs: &[&str], depth: usize) -> String {
    let queries: Vec<String> =
        constructs.iter().map(|text| format!("select {} as x from (@) t", text.replace('@', "x"))).collect();
    chain_queries(&queries.iter().map(String::as_str).collect::<Vec<_>>(), depth)
}

type Form = fn(&[&str], usize) -> String;

const FORMS: [(&str, Form); 4] = [
    ("[expressions]", nest_expressions),
    ("[expressions]", chain_expressions),
    ("[queries]", nest_queries),
    ("[queries]", chain_queries),
];

struct Runner {
    world: Arc<World>,
    /// Never dropped, since that would wait for a statement that does not end.
    threads: &'static Runtime,
}

impl Runner {
    fn new() -> Self {
        let table = Table::of("t", &["x"], vec![("x", Arc::new(Int64Array::from(vec![1, 2, 3])))]);
        let mut threads = tokio::runtime::Builder::new_multi_thread();
        let threads = threads.worker_threads(1).thread_stack_size(256 << 20).enable_all().build().unwrap();
        Self { world: Arc::new(World::new(&[("shop", Sqlite, &[table])])), threads: Box::leak(Box::new(threads)) }
    }

    fn run(&self, sql: &str, timeout: Duration) -> Result<Vec<Vec<String>>> {
        let (world, text, (sender, outcome)) = (Arc::clone(&self.world), sql.to_owned(), mpsc::channel());
        let work = Stop::new(CancellationToken::new(), Some(Instant::now() + timeout)).scope(async move {
            let named = world.references(&text)?;
            let request = world.request(named.statement, grant(named.tables), None, SessionOptions::default());
            let batches: Vec<_> = world.engine.plan(&request).await?.execute(world.opener())?.try_collect().await?;
            Ok(rows(&batches))
        });
        self.threads.spawn(async move { sender.send(work.await) });
        outcome.recv_timeout(PATIENCE).unwrap_or_else(|error| panic!("{error}: {sql}"))
    }

    fn run_deepest(&self, statement: impl Fn(usize) -> String) {
        for depth in DEPTHS {
            match self.run(&statement(depth), DEADLINE) {
                Err(error) if error.message.contains("more than") && error.message.contains(" nested ") => {}
                _ => return,
            }
        }
    }
}

#[test]
fn two_levels_of_every_construct_return_rows() {
    let (runner, mut failures) = (Runner::new(), Vec::new());
    for (section, form) in [FORMS[0], FORMS[2]] {
        for sql in list_constructs(section).into_iter().map(|construct| form(&[construct], 2)) {
            failures.extend(runner.run(&sql, PATIENCE).err().map(|error| format!("{error}: {sql}")));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn every_construct_nested_in_itself_ends() {
    let runner = Runner::new();
    for (section, form) in FORMS {
        for construct in list_constructs(section) {
            runner.run_deepest(|depth| form(&[construct], depth));
        }
    }
    for line in list_constructs("[others]") {
        let [whole, construct, lowest] = line.split("; ").collect::<Vec<_>>()[..] else { panic!("{line}") };
        runner.run_deepest(|depth| whole.replace('@', &nest(&[construct], depth, lowest)));
    }
}

#[test]
fn random_constructs_nested_in_each_other_end() {
    let (runner, mut random) = (Runner::new(), TestRunner::deterministic());
    for (section, form) in FORMS.into_iter().cycle().take(80) {
        let constructs = vec(select(list_constructs(section)), 2..4).new_tree(&mut random).unwrap().current();
        runner.run_deepest(|depth| form(&constructs, depth));
    }
}

#[test]
fn deep_statements_with_little_work_return_rows() {
    let runner = Runner::new();
    let common = nest(&["WITH a AS (@) SELECT * FROM a"], 40, "SELECT 1 x");
    assert_eq!(runner.run(&common, PATIENCE).unwrap(), [["`1`"]]);
    for sql in [
        nest_expressions(&["abs(@)"], 80),
        nest_expressions(&["case when x > § then x else @ end"], 60),
        nest_expressions(&["abs(case when x < -§ then 0 else @ end)"], 30),
        nest_expressions(&["abs(case when x > 0 then @ end)"], 10),
        nest_expressions(&["coalesce(x, @)"], 40),
        nest_expressions(&["coalesce(@, 0)"], 8),
        nest_expressions(&["length(repeat('a', @))"], 30),
        nest_expressions(&["(@ / 1.0)::bigint"], 20),
        nest_expressions(&["@ + (select count(*) from t u where u.x + § + 2 < t.x)"], 15),
        nest_expressions(&["nullif(@, 7)"], 40),
        nest_queries(&["select x from t where x in (@)"], 10),
        format!("select x from t where (x, 1) in ({})", nest(&["@, (§, 1)"], 300, "(0, 0)")),
        format!("select x from t order by {}", nest(&["@, x + §"], 99, "x")),
        chain_expressions(&["(@ / 1.0)::bigint"], 20),
        chain_expressions(&["pow(@, 1)"], 25),
        nest_queries(&["select abs(case when y > 0 then x end) as x, y from (@) a"], 30)
            .replace("x from t", "x, x as y from t"),
        chain_expressions(&["abs(@)"], 40),
    ] {
        let sum = runner.run(&format!("select sum(x)::bigint from ({sql}) q"), PATIENCE);
        assert_eq!(sum, Ok(vec![vec!["`6`".to_owned()]]), "{sql}");
    }
}

/// These have no deadline that could end them early.
#[test]
fn work_that_doubles_is_rejected_with_its_cause() {
    let runner = Runner::new();
    for (sql, cause) in [
        (nest_expressions(&["abs(case when x > 0 then @ end)"], 40), "deriving their types"),
        (nest_expressions(&["(@ = all(array[1, 2]))::int"], 30), "repeat their operands"),
        (chain_expressions(&["@ + @"], 40), "repeat their operands"),
        (chain_expressions(&["(@ = any(array[1, 2]))::int"], 40), "repeat their operands"),
        (chain_queries(&["select (@) as x"], 40), "for each sub-query"),
        (nest_queries(&["select struct(x, x) as x from (@) a"], 40), "fields of structs"),
        (nest_queries(&["with a as (@) select * from a l, a r"], 15), "columns"),
        (format!("select 1 from t group by cube ({})", nest(&["@, x + §"], 40, "x")), "grouping sets"),
        (format!("select x from t order by {}", nest(&["@, x + §"], 500, "x")), "keys in ORDER BY"),
        (format!("select {} from t", nest(&["@, sum(x + §)"], 2_000, "sum(x)")), "aggregates"),
        (format!("select {} from t", nest(&["@, rank() over (order by x + §)"], 129, "x")), "different windows"),
        (nest(&["select * from (((((@)))))"], 12, "!"), "steps of parsing"),
    ] {
        let error = runner.run(&sql, PATIENCE).expect_err(&sql);
        assert!(error.code == ErrorCode::Unsupported && error.message.contains(cause), "{error}: {sql}");
    }
}

#[test]
fn shared_threads_parse_only_what_takes_few_steps() {
    let engine = Runner::new().world.engine.clone();
    let keys = nest(&["@, §"], 300, "0");
    for sql in ["select x from t where x = 7", &format!("select x from t where x in ({keys})")] {
        assert!(engine.parse_briefly(sql).unwrap().is_some(), "{sql}");
    }
    for sql in [
        nest_expressions(&["(@ between symmetric x and 1)"], 12),
        nest_expressions(&["position(@)"], 12),
        nest_expressions(&["@ # 1"], 400),
        nest_queries(&["select x from (((@) a join t using (x)))"], 8),
    ] {
        assert!(sql.len() < 2_000 && engine.parse_briefly(&sql).unwrap().is_none(), "{sql}");
    }
}
