//! The `SELECT` of a sub-query, kept beside its text so that conditions can be added while the plan runs: to continue
//! after a key, and to read only rows whose join keys exist on the other side of the join.

use std::{collections::BTreeMap, fmt::Write, sync::Arc};

use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, Operator, binary_expr, expr::InList, lit},
};
use greylag_ports::planner::{KeysetPlan, RestAfter, SubqueryPlan};
use greylag_protocol::{Result, schema::Dialect};
use serde::{Deserialize, Serialize};

use super::{
    capability::{self, Kind},
    convert::{self, BaseColumn, Scope},
    dialects,
    ir::{BinaryOp, OutputColumn, Scalar, Select},
};
use crate::{
    functions::key_set::{FUNCTION, KeySet},
    numbers::{count_range, number},
    thresholds::{
        FILE_KEYS_MAX, KEY_TEXT_BYTES_MAX, KEYS_MAX, KEYS_PART_MAX, KEYS_PART_OF_ROWS_MAX, SET_PART_OF_ROWS_MAX,
    },
};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SourceQuery {
    pub(super) dialect: Dialect,
    pub(super) select: Select,
    /// By position in the result.
    pub(super) columns: Vec<BaseColumn>,
    /// Estimated rows, of all parts together.
    pub(super) rows: Option<f64>,
    /// Whether rows that a row filter hides are removed only here, and not by the source. More conditions would then
    /// select among hidden rows, and the time that they take would reveal them.
    pub(super) sends_hidden_rows: bool,
}

/// The query with more conditions.
struct Narrowed {
    query: SourceQuery,
    /// The conditions without the values, for people to read.
    summary: String,
}

impl SourceQuery {
    pub(super) fn sql(&self) -> Result<String> {
        dialects::sql(self.dialect, &self.select)
    }

    /// The SQL for all parts of its table.
    pub(crate) fn write_undivided(&self) -> Result<String> {
        let mut select = self.select.clone();
        select.filters.retain(|filter| !bounds_part(filter));
        dialects::sql(self.dialect, &select)
    }

    /// Whether another run over the same data may return other rows.
    pub(crate) fn may_vary(&self) -> bool {
        let is_computed = self.select.group.is_some() || self.select.from.derived.is_some();
        let has_floats = self.columns.iter().any(|column| column.field.data_type().is_floating());
        self.select.limit.is_some() || (is_computed && has_floats)
    }

    /// Equal for queries that may differ in their columns only.
    pub(crate) fn outline(&self) -> impl Ord {
        let Select { from, joins, filters, group, limit, .. } = &self.select;
        (from.schema.clone(), from.name.clone(), joins.len(), filters.len(), group.as_ref().map(Vec::len), *limit)
    }

    /// The query with each of its columns alone, to find out whether another one returns the same rows.
    pub(crate) fn by_column(&self) -> Result<Vec<String>> {
        let alone = |column: &OutputColumn| {
            let column = OutputColumn { scalar: column.scalar.clone(), name: String::new() };
            dialects::sql(self.dialect, &Select { columns: vec![column], ..self.select.clone() })
        };
        self.select.columns.iter().map(alone).collect()
    }

    /// Whether rows can be left out by their value in a column of the result.
    pub(crate) fn accepts_keys(&self, column: usize) -> bool {
        // With a limit, other rows would take the place of those left out.
        let open = self.select.limit.is_none() && !self.sends_hidden_rows;
        open && self.columns.get(column).is_some_and(|column| matches!(column.scalar, Scalar::Column { .. }))
    }

    /// Whether it leaves out rows of its tables.
    pub(crate) fn selects(&self) -> bool {
        let Select { joins, filters, having, limit, .. } = &self.select;
        // A part of a table is all that its reader wants.
        !filters.iter().all(bounds_part) || !having.is_empty() || !joins.is_empty() || limit.is_some()
    }

    /// By position in the result.
    pub(crate) fn columns(&self) -> &[BaseColumn] {
        &self.columns
    }

    /// Whether the source's edge knows sets of keys.
    pub(crate) fn accepts_sets(&self) -> bool {
        self.dialect == Dialect::DataFusion
    }

    /// The sub-query for the rows with these keys, and a description of them. `None` if the source cannot compare them,
    /// or if it would send nearly all rows anyway.
    pub(crate) fn with_keys(
        &self,
        plan: &SubqueryPlan,
        keys: &BTreeMap<usize, Keys>,
    ) -> Result<Option<(SubqueryPlan, String)>> {
        let Some(Narrowed { query, summary }) = self.narrowed(keys) else { return Ok(None) };
        let sql = query.sql()?;
        let keyset = plan.keyset.clone().map(|keyset| {
            let rest: Arc<dyn RestAfter> = Arc::new(Rest { column: keyset.column, query });
            KeysetPlan { rest, ..keyset }
        });
        let shown = format!("{} /* where {summary} */", plan.sql);
        Ok(Some((SubqueryPlan { sql, keyset, shown: Some(shown), ..plan.clone() }, summary)))
    }

    fn narrowed(&self, keys: &BTreeMap<usize, Keys>) -> Option<Narrowed> {
        let mut narrowed = Narrowed { query: self.clone(), summary: String::new() };
        let mut bytes_left = KEY_TEXT_BYTES_MAX;
        for (column, keys) in keys.iter().filter(|(column, _)| self.accepts_keys(**column)) {
            let Some(base) = self.columns.get(*column) else { continue };
            let Some((condition, summary)) = self.condition(base, keys, &mut bytes_left) else { continue };
            narrowed.query.select.filters.push(condition);
            let and = if narrowed.summary.is_empty() { "" } else { " and " };
            let _ = write!(narrowed.summary, "{and}{} {summary}", base.column.name);
        }
        (!narrowed.summary.is_empty()).then_some(narrowed)
    }

    /// A set of keys takes its text from `bytes_left`. If that is too little, only their range is compared.
    fn condition(&self, base: &BaseColumn, keys: &Keys, bytes_left: &mut usize) -> Option<(Scalar, String)> {
        if self.accepts_sets()
            && let Some(set) = keys.set()
        {
            // A set that was not collected as one is made of a list, which may have all keys of its table.
            let part_of_rows = if keys.set.is_some() { SET_PART_OF_ROWS_MAX } else { KEYS_PART_OF_ROWS_MAX };
            if !self.is_narrow(base, set.len(), keys.distinct, part_of_rows) {
                return None;
            }
            if let Some(text) = set.text().ok().filter(|text| text.len() <= *bytes_left) {
                *bytes_left -= text.len();
                let arguments = vec![base.scalar.clone(), Scalar::Literal(ScalarValue::Utf8(Some(text)))];
                let condition = Scalar::Function { name: FUNCTION.to_owned(), arguments };
                return Some((condition, format!("is one of {} keys", set.len())));
            }
        }
        let most = if self.accepts_sets() { FILE_KEYS_MAX } else { KEYS_MAX };
        if let Some(values) = &keys.values
            && values.len() <= most
        {
            if !self.is_narrow(base, values.len(), keys.distinct, KEYS_PART_OF_ROWS_MAX) {
                return None;
            }
            let list = values.iter().map(|value| Expr::Literal(value.clone(), None)).collect();
            let list = InList { expr: Box::new(Expr::Column(base.column.clone())), list, negated: false };
            let condition = self.converted(Expr::InList(list))?;
            return Some((condition, format!("is one of {} keys", values.len())));
        }
        let (least, greatest) = (keys.least.as_ref()?, keys.greatest.as_ref()?);
        if !is_range(base, least) || !leaves_out(base, keys) {
            return None;
        }
        let compared = |op, value: &ScalarValue| binary_expr(Expr::Column(base.column.clone()), op, lit(value.clone()));
        let range = compared(Operator::GtEq, least).and(compared(Operator::LtEq, greatest));
        Some((self.converted(range)?, "is within the range of the keys".to_owned()))
    }

    fn converted(&self, condition: Expr) -> Option<Scalar> {
        let scope = Scope { dialect: self.dialect, columns: &self.columns, values_max: KEYS_MAX };
        convert::condition(scope, &convert::unpadded(scope, condition)).map(|form| form.loose)
    }

    /// Whether so many keys leave out enough rows. The column that they come from has `all` values. Without such a
    /// number, the keys may be `part_of_rows`.
    fn is_narrow(&self, base: &BaseColumn, keys: usize, all: Option<u64>, part_of_rows: f64) -> bool {
        let range = base.range.map(count_range);
        let distinct = base.distinct.or(all);
        let of_values = distinct.or(range).map(|distinct| distinct as f64 * KEYS_PART_MAX);
        let of_rows = if distinct.is_none() { self.rows.map(|rows| rows * part_of_rows) } else { None };
        [of_values, of_rows].into_iter().flatten().all(|most| keys as f64 <= most)
    }
}

fn bounds_part(filter: &Scalar) -> bool {
    matches!(filter, Scalar::Binary { right, .. } if matches!(**right, Scalar::Page(_)))
}

/// Whether a range of keys says something about a column: its values have an order that every source shares.
fn is_range(base: &BaseColumn, value: &ScalarValue) -> bool {
    let kind = capability::kind(&value.data_type());
    kind == base.traits.kind
        && matches!(kind, Kind::Signed | Kind::Unsigned | Kind::Decimal | Kind::Date | Kind::Timestamp)
}

/// Whether the range of the keys is much narrower than that of the column.
fn leaves_out(base: &BaseColumn, keys: &Keys) -> bool {
    let (Some((first, last)), Some((least, greatest))) = (base.range, keys.range()) else { return true };
    let width = |from: i64, to: i64| to.saturating_sub(from).max(0) as f64 + 1.0;
    width(first.max(least), last.min(greatest)) <= width(first, last) * KEYS_PART_MAX
}

/// A query in the order of a key.
#[derive(Debug)]
pub(super) struct Rest {
    /// Position of the key in the result.
    pub(super) column: usize,
    pub(super) query: SourceQuery,
}

impl RestAfter for Rest {
    fn sql(&self, key: i64) -> Result<String> {
        let mut query = self.query.clone();
        if let Some(column) = query.columns.get(self.column) {
            let last = Scalar::Literal(ScalarValue::Int64(Some(key)));
            query.select.filters.push(Scalar::binary(BinaryOp::Gt, column.scalar.clone(), last));
        }
        query.sql()
    }
}

/// What is known of the keys in one column. Each part alone is a condition that every matching row meets.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Keys {
    /// All of them, in ascending order, each once.
    pub(crate) values: Option<Vec<ScalarValue>>,
    pub(crate) least: Option<ScalarValue>,
    pub(crate) greatest: Option<ScalarValue>,
    /// All of them.
    pub(crate) set: Option<Arc<KeySet>>,
    /// How many values the column has in the table that the keys come from.
    pub(crate) distinct: Option<u64>,
}

impl Keys {
    /// The least and the greatest integer.
    pub(crate) fn range(&self) -> Option<(i64, i64)> {
        number(self.least.as_ref()?).zip(number(self.greatest.as_ref()?))
    }

    /// All keys, if they are integers or dates.
    pub(crate) fn set(&self) -> Option<Arc<KeySet>> {
        match &self.values {
            Some(values) => {
                values.iter().map(number).collect::<Option<Vec<_>>>().map(|keys| Arc::new(KeySet::of(&keys)))
            }
            None => self.set.clone(),
        }
    }
}
