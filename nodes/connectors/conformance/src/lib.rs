//! The conformance suite that every connector passes. It is independent of any source: a [`Subject`] represents one,
//! loads the suite's tables into it and describes it. The checks use only the connector port.
//!
//! `conformance!(fixture)` makes one test of each check. `fixture` is an `async fn() -> impl Subject`.
//!
//! Memory is measured for the whole process, so run each test in its own process (`cargo nextest run`).

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "only tests depend on this crate")]

pub mod checks;
pub mod fixture;
pub mod text;
pub mod writers;

use std::sync::Arc;

use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field},
};
use async_trait::async_trait;
use greylag_ports::edge::Connector;
use greylag_protocol::{SourceName, state::SourceSpec};

pub use fixture::Fixture;
pub use greylag_counting_allocator as memory;

/// Label of the suite's sub-queries, which a server shows at the start of their text.
pub const LABEL: &str = "conformance";

/// A source under test, and the facts that the suite needs about it.
#[async_trait]
pub trait Subject: Send + Sync {
    /// Connector kind, as in a source resource.
    fn kind(&self) -> &'static str;

    /// Loads a fixture as a table of the same name. Called before a connector is opened.
    async fn load(&self, fixture: Fixture);

    /// Opens a new connector.
    async fn open(&self) -> Arc<dyn Connector>;

    /// A table's name in a sub-query, quoted and with its schema.
    fn table(&self, name: &str) -> String {
        format!("\"main\".\"{name}\"")
    }

    /// A name in a sub-query, quoted.
    fn quote(&self, name: &str) -> String {
        format!("\"{name}\"")
    }

    /// The batch that the connector should return for a loaded fixture: the same values, in the closest types that this
    /// source has.
    fn delivered(&self, batch: RecordBatch) -> RecordBatch {
        batch
    }

    /// Whether the source reports primary keys.
    fn has_keys(&self) -> bool {
        true
    }

    /// Sub-queries with one column, named by the field, where a value does not fit the field's type. Every such value
    /// contains the digits 4242, which must not appear in a message.
    fn misfits(&self) -> Vec<(String, Field)> {
        vec![
            ("SELECT 424242424242 AS small".into(), Field::new("small", DataType::Int32, true)),
            ("SELECT CAST(NULL AS BIGINT) AS id".into(), Field::new("id", DataType::Int64, false)),
        ]
    }

    /// A sub-query that runs for minutes before it returns one row, an `Int64` named `n`. [`Fixture::Many`] is loaded.
    fn endless(&self) -> String {
        format!("SELECT count(*) AS n FROM {0} a CROSS JOIN {0} b WHERE a.words || b.words = 'x'", self.table("many"))
    }

    /// A sub-query that returns one row with one `Utf8` named `words`: `x`, repeated `bytes` times.
    /// [`Fixture::Everything`] is loaded.
    fn huge(&self, bytes: usize) -> String {
        format!("SELECT repeat('x', {bytes}) AS words")
    }

    /// Statements that would modify the source. [`Fixture::Everything`] is loaded.
    fn writes(&self) -> Vec<String> {
        [
            "INSERT INTO @ (id) VALUES (99)",
            "DROP TABLE @",
            "SELECT 1 AS id; DROP TABLE @",
            "SELECT id INTO other FROM @",
        ]
        .map(|sql| sql.replace('@', &self.table("everything")))
        .to_vec()
    }

    /// Number of this connector's sub-queries that the source is executing now.
    async fn running(&self) -> usize;

    /// Makes the source unavailable while a connector is open.
    async fn lose(&self) -> Loss;
}

/// The declaration of a source under test.
pub fn declare_source(kind: &str, options: &[(&str, &str)]) -> SourceSpec {
    let options = options.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    SourceSpec {
        name: SourceName::new("shop").unwrap(),
        kind: kind.into(),
        options,
        labels: Default::default(),
        replicas: 1,
    }
}

/// Which sub-query fails when the source is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// The running one.
    Running,
    /// The next one, when it starts.
    Next,
}

/// One test for each check.
#[macro_export]
macro_rules! conformance {
    ($fixture:path) => {
        $crate::conformance!(@ $fixture;
            the_schema_is_true
            every_value_comes_as_it_went_in
            an_empty_table_has_columns_and_no_rows
            a_wide_table_comes_whole
            many_rows_come_once_each
            several_sub_queries_run_at_once
            a_value_that_does_not_fit_is_refused_by_name
            a_type_that_cannot_be_had_is_refused_by_name
            cancelling_stops_the_source
            dropping_stops_the_source
            dropping_halfway_stops_the_source
            the_deadline_stops_the_source
            nothing_can_be_written
            what_cannot_work_fails_for_good
            a_huge_value_passes
            a_slow_reader_holds_memory_down
            a_lost_source_is_a_transient_error
            a_source_that_is_there_answers_a_ping
        );
    };
    (@ $fixture:path; $($check:ident)*) => {
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $check() {
                $crate::checks::$check(&$fixture().await).await;
            }
        )*
    };
}
