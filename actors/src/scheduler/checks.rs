//! Compares a table, a view or the staged rows of a refresh with a contract. Only counts and the values of metrics are
//! kept, never rows.

use arrow::datatypes::{Field, Schema, SchemaRef};
use futures::TryStreamExt;
use greylag_cluster::environment::Cores;
use greylag_protocol::{
    MeshError, Result,
    name::{self, quote_identifier},
    postgres::{ColumnType, precision_and_scale},
    sql::{Token, Tokens},
    state::{Contract, ContractMetric, Finding, Goal, PromiseKind, PromiseStatus, qualify_view},
};

use super::{
    core::{INTERVAL_MS_MIN, is_transient},
    report::omit_values,
    statements::JobStatements,
};
use crate::{NodeCtx, task::computed};

const CHECKS_MAX: usize = 32;
const CHECK_NAME_BYTES_MAX: usize = 100;
const METRICS_MAX: usize = 8;
const NO_FRESHNESS_COLUMN: &str = "`freshness` needs `freshness_column`, unless it is about a materialized view";

/// The result of comparing rows with a contract.
#[derive(Default)]
pub(super) struct CheckedContract {
    pub findings: Vec<Finding>,
    /// The greatest value of the contract's freshness column.
    pub newest_unix_ms: Option<u64>,
}

impl CheckedContract {
    pub(super) fn allows_publishing(&self) -> bool {
        !self.findings.iter().any(Finding::blocks_publishing)
    }
}

/// Validates a contract without its table, which need not exist yet. Fails with GL6002, or with the syntax error of a
/// check or a type.
pub async fn validate_contract(ctx: &NodeCtx, contract: &Contract) -> Result<()> {
    validate_fields(contract)?;
    let engine = ctx.engine.clone();
    let contract = contract.clone();
    let parsing = async move {
        let parse = |field: &str, sql: &str| match engine.parse(sql) {
            Ok(_) => Ok(()),
            Err(error) => Err(MeshError { message: format!("{field}: {}", error.message), ..error }),
        };
        for (name, check) in &contract.checks {
            parse(&format!("check `{name}`"), &write_check(&contract, check))?;
        }
        for (name, metric) in &contract.metrics {
            parse(&format!("metric `{name}`"), &metric.sql)?;
        }
        parse("`columns`", &write_promised_types(&contract))
    };
    computed(&ctx.computing, Cores::One, "parsing", (), parsing).await
}

/// Checks each promise of a contract. Fails if the table cannot be read, or if a check meets a transient error.
pub(super) async fn check_contract(statements: &JobStatements, contract: &Contract) -> Result<CheckedContract> {
    let checker = Checker { statements, contract };
    let is_materialized = statements.ctx().mesh.state().find_materialized(&contract.name).is_some();
    let mut checked = CheckedContract::default();
    let columns = checker.read_columns().await?;
    if !contract.columns.is_empty() {
        let verdict = checker.judge_columns(&columns).await;
        checked.findings.push(build_finding(PromiseKind::Columns, None, verdict)?);
    }
    for (name, check) in &contract.checks {
        let verdict = checker.judge_check(check).await;
        checked.findings.push(build_finding(PromiseKind::Check, Some(name.clone()), verdict)?);
    }
    if let Some(column) = &contract.freshness_column {
        let sql = write_newest_time(contract, column);
        let newest = statements.read_number(&sql).await.map(|newest| newest.map(|ms| ms.max(0).unsigned_abs()));
        if let Ok(newest_unix_ms) = newest {
            checked.newest_unix_ms = newest_unix_ms;
        }
        let verdict = newest.map(|newest_unix_ms| checker.judge_freshness(newest_unix_ms));
        checked.findings.push(build_finding(PromiseKind::Freshness, None, verdict)?);
    } else if contract.freshness_ms.is_some() && !is_materialized {
        let verdict = Verdict::new(PromiseStatus::Failed, NO_FRESHNESS_COLUMN.to_owned());
        checked.findings.push(build_finding(PromiseKind::Freshness, None, Ok(verdict))?);
    }
    for (name, metric) in &contract.metrics {
        let value = statements.read_value(trim_statement(&metric.sql)).await;
        let value_bits = value.as_ref().ok().and_then(|value| value.map(f64::to_bits));
        let verdict = value.map(|value| judge_metric(metric, value));
        checked
            .findings
            .push(Finding { value_bits, ..build_finding(PromiseKind::Metric, Some(name.clone()), verdict)? });
    }
    Ok(checked)
}

fn judge_metric(metric: &ContractMetric, value: Option<f64>) -> Verdict {
    match (metric.goal.as_deref().and_then(Goal::parse), value) {
        (Some(goal), Some(value)) if !goal.is_met_by(value) => {
            Verdict::new(PromiseStatus::Breached, format!("its value misses the goal `{goal}`"))
        }
        (Some(_), None) => Verdict::new(PromiseStatus::Breached, "it has no value".to_owned()),
        _ => Verdict::KEPT,
    }
}

/// Whether one promise is kept, and if not, why.
struct Verdict {
    status: PromiseStatus,
    detail: Option<String>,
}

impl Verdict {
    const KEPT: Self = Self { status: PromiseStatus::Kept, detail: None };

    fn new(status: PromiseStatus, detail: String) -> Self {
        Self { status, detail: Some(detail) }
    }
}

/// Runs the statements that check the promises of one contract.
struct Checker<'a> {
    statements: &'a JobStatements,
    contract: &'a Contract,
}

impl Checker<'_> {
    /// Returns the table's present columns. The statement is run and not just planned, because only then does a source
    /// notice that the catalog is out of date.
    async fn read_columns(&self) -> Result<SchemaRef> {
        let sql = format!("SELECT * FROM {} LIMIT 1", write_table(self.contract));
        let rows = self.statements.read_rows(&sql).await?;
        rows.batches.try_collect::<Vec<_>>().await?;
        Ok(rows.schema)
    }

    async fn judge_columns(&self, found: &Schema) -> Result<Verdict> {
        let promised = self.statements.plan(&write_promised_types(self.contract)).await?;
        Ok(compare_columns(self.contract, &promised.plan.schema(), found))
    }

    async fn judge_check(&self, check: &str) -> Result<Verdict> {
        let sql = write_check(self.contract, check);
        let failing_rows = self.statements.read_number(&sql).await?.unwrap_or_default();
        Ok(match failing_rows {
            0 => Verdict::KEPT,
            1 => Verdict::new(PromiseStatus::Breached, "1 row fails it".to_owned()),
            _ => Verdict::new(PromiseStatus::Breached, format!("{failing_rows} rows fail it")),
        })
    }

    fn judge_freshness(&self, newest_unix_ms: Option<u64>) -> Verdict {
        let now_unix_ms = self.statements.ctx().environment.clock.unix_ms();
        let Finding { status, detail, .. } = self.contract.judge_freshness(newest_unix_ms, now_unix_ms);
        Verdict { status, detail }
    }
}

fn validate_fields(contract: &Contract) -> Result<()> {
    let refuse = |why: &str| Err(MeshError::invalid_resource(format!("contract `{}`: {why}", contract.name)));
    let parts = name::read(&contract.name).unwrap_or_default();
    if parts.len() != 3 || name::dotted(parts.iter().map(|part| part.text.as_str())) != contract.name {
        return refuse("its name must be `source.schema.table`, or `greylag.views.name`");
    }
    if contract.checks.len() > CHECKS_MAX || contract.checks.keys().any(|name| name.len() > CHECK_NAME_BYTES_MAX) {
        return refuse(&format!("it may have {CHECKS_MAX} checks, with names of {CHECK_NAME_BYTES_MAX} bytes"));
    }
    let is_label = |name: &String| {
        let has_plain_letters = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
        has_plain_letters && (1..=CHECK_NAME_BYTES_MAX).contains(&name.len())
    };
    if contract.metrics.len() > METRICS_MAX || !contract.metrics.keys().all(is_label) {
        return refuse(&format!(
            "it may have {METRICS_MAX} metrics, with names of up to {CHECK_NAME_BYTES_MAX} small letters, digits and `_`"
        ));
    }
    if contract.metrics.values().flat_map(|metric| &metric.goal).any(|goal| Goal::parse(goal).is_none()) {
        return refuse(&format!("a `goal` must be {}", Goal::FORM));
    }
    if contract.every_ms < INTERVAL_MS_MIN {
        return refuse("`check_every` must be at least 1 second");
    }
    let is_about_view = contract.name.starts_with(&qualify_view(""));
    match (contract.freshness_ms, &contract.freshness_column) {
        (None, Some(_)) => refuse("`freshness_column` needs `freshness`"),
        (Some(_), None) if !is_about_view => refuse(NO_FRESHNESS_COLUMN),
        _ => Ok(()),
    }
}

/// Turns a verdict into a finding. A permanent error becomes a failed finding, while a transient error fails the whole
/// attempt, which is then repeated.
fn build_finding(kind: PromiseKind, name: Option<String>, verdict: Result<Verdict>) -> Result<Finding> {
    let Verdict { status, detail } = match verdict {
        Ok(verdict) => verdict,
        Err(error) if is_transient(&error) => return Err(error),
        Err(error) => Verdict::new(PromiseStatus::Failed, omit_values(error).to_string()),
    };
    Ok(Finding { kind, name, status, detail, value_bits: None })
}

/// Writes the quoted name of the contract's table.
fn write_table(contract: &Contract) -> String {
    let parts = name::read(&contract.name).unwrap_or_default();
    let quoted: Vec<String> = parts.iter().map(|part| quote_identifier(&part.text)).collect();
    quoted.join(".")
}

/// Writes the statement of whose rows a check or a metric tells. Other promises have none.
pub fn write_promise(contract: &Contract, finding: &Finding) -> Option<String> {
    let name = finding.name.as_ref()?;
    match finding.kind {
        PromiseKind::Check => Some(write_check(contract, contract.checks.get(name)?)),
        PromiseKind::Metric => Some(trim_statement(&contract.metrics.get(name)?.sql).to_owned()),
        PromiseKind::Columns | PromiseKind::Freshness => None,
    }
}

fn trim_statement(sql: &str) -> &str {
    sql.trim().trim_end_matches(';')
}

/// Writes a statement that counts the rows which fail a check. A check is either a query that must return no rows, or a
/// condition. As in a `CHECK` constraint, a condition that is NULL does not fail.
fn write_check(contract: &Contract, check: &str) -> String {
    let check = trim_statement(check);
    // The line break ends a comment that the check may have in its last line.
    if is_query(check) {
        format!("SELECT count(*) FROM ({check}\n) AS failing")
    } else {
        format!("SELECT count(*) FROM {} WHERE NOT ({check}\n)", write_table(contract))
    }
}

/// A text that begins with a query in brackets is a condition if an operator follows, as in `(SELECT ..) > 0`.
fn is_query(check: &str) -> bool {
    let tokens: Vec<Token> = Tokens::of(check).map(|(token, ..)| token).collect();
    let opened = tokens.iter().take_while(|token| **token == Token::Symbol('(')).count();
    if !tokens.get(opened).is_some_and(|first| first.is("select") || first.is("with")) {
        return false;
    }
    let continues_query =
        |token: &Token| ["union", "except", "intersect", "order", "limit"].iter().any(|word| token.is(word));
    let mut depth = 0_usize;
    let mut still_open = opened;
    for (position, token) in tokens.iter().enumerate() {
        match token {
            Token::Symbol('(') => depth += 1,
            Token::Symbol(')') => depth = depth.saturating_sub(1),
            _ => {}
        }
        if position >= opened && depth < still_open {
            still_open = depth;
            let next = tokens.get(position + 1);
            if next.is_some_and(|next| *next != Token::Symbol(')') && !continues_query(next)) {
                return false;
            }
        }
    }
    true
}

/// Writes a statement that returns the greatest value of a column, in milliseconds since 1970.
fn write_newest_time(contract: &Contract, column: &str) -> String {
    format!("SELECT extract(epoch FROM max({})) * 1000 FROM {}", quote_identifier(column), write_table(contract))
}

/// Writes a statement whose first columns have the promised types, so that the planner resolves their names.
fn write_promised_types(contract: &Contract) -> String {
    let type_names = contract.columns.values().enumerate();
    let casts = type_names.map(|(position, type_name)| format!("CAST(NULL AS {type_name}) AS c{position}, "));
    format!("SELECT {}1", casts.collect::<String>())
}

/// A column that is missing or has another type is a breach. A column that the contract does not list is only drift.
fn compare_columns(contract: &Contract, promised: &Schema, found: &Schema) -> Verdict {
    let mut differences = Vec::new();
    for ((name, type_name), promised) in contract.columns.iter().zip(promised.fields()) {
        match found.field_with_name(name) {
            Ok(field) if has_promised_type(field, promised, type_name) => {}
            Ok(field) => differences.push(format!("`{name}` is {}, not {type_name}", describe_type(field))),
            Err(_) => differences.push(format!("`{name}` is missing")),
        }
    }
    let status = if differences.is_empty() { PromiseStatus::Drifted } else { PromiseStatus::Breached };
    for field in found.fields() {
        if !contract.columns.contains_key(field.name()) {
            differences.push(format!("`{}` is new", field.name()));
        }
    }
    if differences.is_empty() { Verdict::KEPT } else { Verdict::new(status, differences.join("; ")) }
}

/// Compares types as PostgreSQL's clients see them. Precision and scale count only if `type_name` states them.
fn has_promised_type(found: &Field, promised: &Field, type_name: &str) -> bool {
    let found_type = ColumnType::of(found);
    let promised_type = ColumnType::of(promised);
    let digits_count = type_name.contains('(') && found.data_type().is_decimal();
    if digits_count && found_type.modifier != promised_type.modifier {
        return false;
    }
    found_type.oid() == promised_type.oid()
}

fn describe_type(field: &Field) -> String {
    let column_type = ColumnType::of(field);
    let mut description = column_type.of.sql_name.to_owned();
    if let Some((precision, scale)) = precision_and_scale(column_type.modifier) {
        description += &format!("({precision},{scale})");
    }
    if column_type.is_array {
        description += "[]";
    }
    description
}
