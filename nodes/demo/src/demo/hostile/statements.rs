//! Attacks by statements that are short but expensive to plan or to run. Each must return the correct result or a clear
//! error in time.

use std::time::{Duration, Instant};

use greylag_client::Connection;
use greylag_protocol::{ErrorCode, statement::SessionOptions};

use super::{Got, Target};
use crate::demo::first_integer;

/// Timeout that the attacker sets.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Of a statement that has to return its result, which a busy machine meets too.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// Tolerance on a busy machine until the client receives the timeout error.
const GRACE: Duration = Duration::from_secs(20);

/// Errors that a node may return for a statement that needs too much.
const CLEAR: [ErrorCode; 9] = [
    ErrorCode::Syntax,
    ErrorCode::InvalidStatement,
    ErrorCode::Unsupported,
    ErrorCode::Execution,
    ErrorCode::Memory,
    ErrorCode::Deadline,
    ErrorCode::QueueFull,
    ErrorCode::DiskFull,
    ErrorCode::BudgetExceeded,
];

#[non_exhaustive]
pub struct Attack {
    pub name: &'static str,
    pub sql: fn() -> String,
    /// The expected result, if there must be one: flat chains of any length are legitimate.
    answer: Option<i64>,
}

/// `count` pieces, separated by `between`.
pub fn chain(piece: &str, between: &str, count: usize) -> String {
    vec![piece; count].join(between)
}

pub const ATTACKS: &[Attack] = &[
    Attack { name: "long-sum", sql: || format!("SELECT {}", chain("1", "+", 10_000)), answer: Some(10_000) },
    Attack {
        name: "long-or",
        sql: || format!("SELECT count(*) FROM customer WHERE {}", chain("c_custkey = 1", " OR ", 10_000)),
        answer: Some(1),
    },
    Attack {
        name: "many-unions",
        sql: || format!("SELECT count(*) FROM ({}) u", chain("SELECT 1", " UNION ALL ", 1_000)),
        answer: Some(1_000),
    },
    Attack {
        name: "many-joins",
        sql: || {
            let join = |at| format!("JOIN (VALUES (1)) t{at}(x) ON t{at}.x = t0.x");
            let joins: Vec<String> = (1..500).map(join).collect();
            format!("SELECT count(*) FROM (VALUES (1)) t0(x) {}", joins.join(" "))
        },
        answer: None,
    },
    Attack { name: "nested-explain", sql: || format!("{}SELECT 1", "EXPLAIN ".repeat(5_000)), answer: None },
    Attack {
        name: "nested-brackets",
        sql: || format!("SELECT {}1{}", "(".repeat(50_000), ")".repeat(50_000)),
        answer: None,
    },
    Attack {
        name: "nested-position",
        sql: || format!("SELECT {}'a'{}", "position(".repeat(12), " IN 'a')".repeat(12)),
        answer: None,
    },
    Attack {
        name: "nested-ctes",
        sql: || {
            let table = |at: usize| format!("t{at} AS (SELECT a.x FROM t{} a JOIN t{0} b ON a.x = b.x)", at - 1);
            let tables: Vec<String> = (1..24).map(table).collect();
            format!("WITH t0 AS (SELECT 1 AS x), {} SELECT count(*) FROM t23", tables.join(", "))
        },
        answer: None,
    },
    Attack {
        name: "huge-texts",
        sql: || "SELECT sum(length(repeat('x', 100000000 + v.x))) FROM generate_series(1,500) v(x)".into(),
        answer: None,
    },
    Attack { name: "huge-padding", sql: || "SELECT length(lpad('x', 2000000000, 'y'))".into(), answer: None },
    Attack { name: "huge-array", sql: || "SELECT array_length(range(0, 10000000000))".into(), answer: None },
    Attack { name: "cross-join", sql: cross_join, answer: None },
];

fn cross_join() -> String {
    "SELECT count(*) FROM generate_series(1,100000) a(x), generate_series(1,100000) b(x), \
     generate_series(1,100000) c(x) WHERE a.x + b.x = c.x + 7"
        .into()
}

impl Attack {
    pub(super) async fn run(&self, target: &Target) -> anyhow::Result<Got> {
        Ok(send(target, &(self.sql)(), self.answer).await)
    }
}

/// Runs enough CPU-bound statements at once to occupy two processors twice.
pub(super) async fn four_at_once(target: &Target) -> anyhow::Result<Got> {
    let sql = cross_join();
    let all = futures::future::join_all((0..4).map(|_| send(target, &sql, None))).await;
    Ok(all.into_iter().find(|got| !got.held).unwrap_or_else(|| Got::held("four replies, each a clear error in time")))
}

/// Sends the statement like `greylag sql`: with a client that fails over to another server.
async fn send(target: &Target, sql: &str, due: Option<i64>) -> Got {
    let (began, timeout) = (Instant::now(), if due.is_some() { ANSWER_TIMEOUT } else { TIMEOUT });
    let options = SessionOptions { timeout: Some(timeout), resumable: true, ..SessionOptions::default() };
    let requested = async {
        let connection = Connection::with_options(&target.servers.join(","), &target.eve, options).await?;
        connection.query(sql).await
    };
    let Ok(answer) = tokio::time::timeout(timeout + GRACE, requested).await else {
        return Got::broken(format!("no reply {} s after the deadline", GRACE.as_secs()));
    };
    let took = began.elapsed().as_millis();
    match (answer, due) {
        (Ok(rows), Some(due)) if first_integer(&rows) != Some(due) => {
            Got::broken(format!("a wrong answer: {:?}", first_integer(&rows)))
        }
        (Ok(_), _) => Got::held(format!("a result after {took} ms")),
        (Err(error), None) if CLEAR.contains(&error.code) => Got::held(format!("{} after {took} ms", error.code)),
        (Err(error), _) => Got::broken(error.to_string()),
    }
}
