//! A part of a plan that one source can run: the `SELECT` so far, what DataFusion still has to check or compute over
//! its rows, and the schema of the plan node that it replaces. It grows node by node (`rule`, `aggregate`, `join`) and
//! becomes a leaf of the plan, below a filter and a projection if anything is left to do.
//!
//! INVARIANT: at every moment, `projection(filter(select))` returns the rows of the node that it replaces.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::datatypes::{Field, Schema};
use datafusion::{
    common::{
        Column, DFSchema, DFSchemaRef, Result, TableReference,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Expr, Extension, Filter, LogicalPlan, Projection, TableScan, utils::conjunction},
};
use greylag_ports::planner::KeysetPlan;
use greylag_protocol::{
    messages::edge::TablePart,
    schema::{RowGroups, SourceSchema},
};

use super::{
    capability::{self, Traits},
    casts::push_casts,
    charset::Charset,
    convert::{self, BaseColumn, PARTS_MAX, Pushable, Scope},
    dialects::{ROW_MARK, list_dates},
    estimate::{HAVING_SELECTIVITY, width},
    find_capabilities,
    ir::{JoinItem, OrderKey, OutputColumn, Scalar, Select, TableRef},
    scan::{EdgeScan, EdgeScanNode},
    selectivity::selectivity,
    source_query::{Rest, SourceQuery},
};
use crate::{catalog::SourceTable, error::external, trees::rewriter};

/// A condition that is pushed down.
#[derive(Debug, Clone)]
pub(crate) struct Pushed {
    /// The condition over base columns, which is checked again if only the loose form is sent.
    pub(crate) original: Expr,
    pub(crate) form: Pushable,
}

#[derive(Debug, Clone)]
pub(crate) struct RemotePlan {
    pub(crate) source: Arc<SourceSchema>,
    pub(crate) from: TableRef,
    pub(crate) joins: Vec<JoinItem>,
    /// The columns that expressions may refer to.
    pub(crate) base: Vec<BaseColumn>,
    pub(crate) pushed: Vec<Pushed>,
    /// Exact conditions without a DataFusion expression: semi-joins.
    pub(crate) semi: Vec<Scalar>,
    pub(crate) group: Option<Vec<Scalar>>,
    pub(crate) having: Vec<Scalar>,
    pub(crate) order: Vec<OrderKey>,
    pub(crate) limit: Option<u64>,
    /// Base column of an integer key, if the rows are sorted by it in ascending order.
    pub(crate) key: Option<Column>,
    /// Conditions over base columns that the source cannot check.
    pub(crate) residual: Vec<Expr>,
    /// The columns of the replaced node, as expressions over base columns.
    pub(crate) output: Vec<Expr>,
    pub(crate) schema: DFSchemaRef,
    /// Unique keys: sets of source columns in which no two rows are equal.
    pub(crate) unique: Vec<BTreeSet<(u32, String)>>,
    /// `TableSchema::definition` of each table.
    pub(crate) definitions: BTreeSet<String>,
    /// Estimated rows.
    pub(crate) rows: Option<f64>,
    /// Estimated rows before any filter.
    pub(crate) rows_whole: Option<f64>,
    /// Size of the only table.
    pub(crate) bytes: Option<u64>,
    /// Of the only table.
    pub(crate) row_groups: Option<RowGroups>,
    /// Set if only a part of that table is read.
    pub(crate) part: Option<TablePart>,
    /// See [`SourceQuery::sends_hidden_rows`].
    pub(crate) sends_hidden_rows: bool,
}

impl RemotePlan {
    /// Starts with the scan of one table. `id` is the table's number in the plan.
    pub(crate) fn of_scan(scan: &TableScan, table: &SourceTable, id: u32) -> Self {
        let described = table.table();
        let relation = TableReference::bare(format!("t{id}"));
        let columns = table.columns();
        let every: Vec<usize> = (0..columns.fields().len()).collect();
        let rows = described.rows.map(|rows| rows as f64);
        let charset = Charset::parse(described.columns.find_encoding());
        let base: Vec<BaseColumn> = scan
            .projection
            .as_ref()
            .unwrap_or(&every)
            .iter()
            .map(|at| {
                let (field, native) = (&columns.fields()[*at], described.native.get(*at));
                let logical_type = table.logical_types().get(*at).cloned().flatten();
                let traits = capability::column(table.source().dialect, field.data_type(), native);
                BaseColumn {
                    column: Column::new(Some(relation.clone()), field.name()),
                    field: Arc::clone(field),
                    scalar: Scalar::Column { table: id, name: field.name().clone() },
                    traits: Traits { charset, ..traits.adjust_to_type(logical_type.as_deref()) },
                    logical_type,
                    distinct: native.and_then(|native| native.distinct),
                    range: native.and_then(|native| native.range),
                    nulls: native
                        .and_then(|native| native.nulls)
                        .zip(rows)
                        .map(|(nulls, rows)| nulls as f64 / rows.max(1.0)),
                }
            })
            .collect();
        let dates = list_dates(table.source().dialect, &base);
        let keys = std::iter::once(&described.primary_key).chain(&described.unique).filter(|key| !key.is_empty());
        Self {
            source: Arc::clone(table.source()),
            from: TableRef { id, schema: described.schema.clone(), name: described.name.clone(), derived: None, dates },
            joins: Vec::new(),
            output: base.iter().map(|base| Expr::Column(base.column.clone())).collect(),
            base,
            pushed: Vec::new(),
            semi: Vec::new(),
            group: None,
            having: Vec::new(),
            order: Vec::new(),
            limit: None,
            key: None,
            residual: Vec::new(),
            schema: Arc::clone(&scan.projected_schema),
            unique: keys.map(|key| key.iter().map(|name| (id, name.clone())).collect()).collect(),
            definitions: BTreeSet::from([described.definition.clone()]),
            rows,
            rows_whole: rows,
            bytes: described.bytes,
            row_groups: described.row_groups,
            part: None,
            sends_hidden_rows: false,
        }
    }

    pub(crate) fn scope(&self) -> Scope<'_> {
        Scope { dialect: self.source.dialect, columns: &self.base, values_max: PARTS_MAX }
    }

    /// Tables that the source has to join, including those of semi-joins.
    pub(crate) fn tables(&self) -> usize {
        let within = self.semi.iter().map(|condition| match condition {
            Scalar::InSelect { select, .. } => 1 + select.joins.len(),
            _ => 0,
        });
        1 + self.joins.len() + within.sum::<usize>()
    }

    /// Whether it contains no grouping, sort or limit, which would have to run after a join.
    pub(crate) fn is_rows(&self) -> bool {
        self.group.is_none() && self.limit.is_none() && self.order.is_empty()
    }

    /// Whether the source can return exactly the right rows, using the exact form of all conditions.
    pub(crate) fn is_exact(&self) -> bool {
        self.residual.is_empty() && self.pushed.iter().all(|pushed| pushed.form.exact.is_some())
    }

    /// Makes the source check all conditions so far exactly, whatever comes above. Returns false if it cannot.
    pub(crate) fn settle(&mut self) -> bool {
        if !self.is_exact() {
            return false;
        }
        for Pushed { form, .. } in &mut self.pushed {
            form.loose = form.exact.clone().unwrap_or_else(|| form.loose.clone());
        }
        true
    }

    /// Rewrites an expression over the replaced node as one over base columns.
    pub(crate) fn to_base(&self, expr: &Expr) -> Result<Expr> {
        let replaced = expr.clone().transform_up(rewriter(&mut |expr| match &expr {
            Expr::Column(column) => {
                let at = self.schema.index_of_column(column)?;
                Ok(Transformed::yes(self.output[at].clone()))
            }
            _ => Ok(Transformed::no(expr)),
        }));
        Ok(replaced?.data)
    }

    /// Adds a condition over base columns: pushed down if the source can check it, otherwise left to DataFusion.
    pub(crate) fn add_condition(&mut self, condition: Expr) {
        let condition = convert::unpadded(self.scope(), condition);
        let full = self.pushed.len() + self.having.len() >= PARTS_MAX;
        let form = if full { None } else { convert::condition(self.scope(), &condition) };
        match form {
            Some(form) if self.group.is_some() => match form.exact {
                Some(exact) => {
                    self.scale_rows(HAVING_SELECTIVITY);
                    self.having.push(exact);
                }
                None => self.residual.push(condition),
            },
            Some(form) => {
                let earlier = self.pushed.iter().map(|pushed| &pushed.original);
                self.scale_rows(selectivity(self.scope(), earlier, &condition));
                self.pushed.push(Pushed { original: condition, form });
            }
            None => self.residual.push(condition),
        }
    }

    pub(crate) fn scale_rows(&mut self, selectivity: f64) {
        self.rows = self.rows.map(|rows| (rows * selectivity).max(1.0));
    }

    /// Estimated bytes of a row with all base columns.
    pub(crate) fn row_bytes(&self) -> usize {
        self.base.iter().map(|base| width(base.field.data_type())).sum()
    }

    /// The `SELECT` of some base columns. Uses exact conditions where the result depends on them, otherwise the
    /// cheapest ones.
    pub(crate) fn select(&self, columns: Vec<OutputColumn>) -> Select {
        let strict = self.is_strict();
        let mut filters = Vec::new();
        for pushed in &self.pushed {
            match &pushed.form.exact {
                Some(exact) if strict => filters.push(exact.clone()),
                _ => filters.push(pushed.form.loose.clone()),
            }
        }
        filters.extend(self.semi.iter().cloned());
        Select {
            from: self.from.clone(),
            joins: self.joins.clone(),
            filters: Scalar::all(filters).map(split_all).unwrap_or_default(),
            group: self.group.clone(),
            having: self.having.clone(),
            order: self.order.clone(),
            limit: self.limit,
            columns,
        }
    }

    /// Whether wrong rows could not be removed by a later check.
    fn is_strict(&self) -> bool {
        self.group.is_some() || self.limit.is_some()
    }

    /// The conditions that DataFusion has to check over the returned rows.
    fn rechecks(&self) -> Vec<Expr> {
        let loose = self.pushed.iter().filter(|p| !self.is_strict() && !p.form.loose_is_exact());
        self.residual.iter().cloned().chain(loose.map(|pushed| pushed.original.clone())).collect()
    }

    /// The leaf, with the remaining filter and projection above it.
    pub(crate) fn into_plan(mut self, ordinal: u32) -> Result<(LogicalPlan, Arc<EdgeScan>)> {
        push_casts(&mut self)?;
        let rechecks = self.rechecks();
        let plain: Option<Vec<usize>> = self.output.iter().map(|expr| self.base_index(expr)).collect();
        let direct = plain
            .filter(|columns| rechecks.is_empty() && columns.iter().collect::<BTreeSet<_>>().len() == columns.len());
        if let Some(columns) = direct {
            let scan = self.scan(ordinal, &columns)?;
            return Ok((leaf(Arc::clone(&scan), Arc::clone(&self.schema)), scan));
        }
        let used: BTreeSet<usize> = self
            .output
            .iter()
            .chain(&rechecks)
            .flat_map(|expr| expr.column_refs().into_iter().filter_map(|column| self.index_of(column)))
            .collect();
        let columns: Vec<usize> = used.into_iter().collect();
        let fields = columns.iter().map(|at| (self.base[*at].column.relation.clone(), self.base[*at].field.clone()));
        let schema = DFSchema::new_with_metadata(fields.collect(), Default::default())?;
        let scan = self.scan(ordinal, &columns)?;
        let mut plan = leaf(Arc::clone(&scan), Arc::new(schema));
        if let Some(predicate) = conjunction(rechecks) {
            plan = LogicalPlan::Filter(Filter::try_new(predicate, Arc::new(plan))?);
        }
        let names = self.schema.iter();
        let exprs: Vec<Expr> = names
            .zip(self.output)
            .map(|((qualifier, field), expr)| expr.alias_qualified(qualifier.cloned(), field.name()))
            .collect();
        let projection = Projection::try_new_with_schema(exprs, Arc::new(plan), self.schema)?;
        Ok((LogicalPlan::Projection(projection), scan))
    }

    fn scan(&self, ordinal: u32, columns: &[usize]) -> Result<Arc<EdgeScan>> {
        let names = self.names(columns);
        let outputs = columns.iter().zip(&names);
        let select = self.select(
            outputs
                .map(|(at, name)| OutputColumn { scalar: self.base[*at].scalar.clone(), name: name.clone() })
                .collect(),
        );
        let query = SourceQuery {
            dialect: self.source.dialect,
            select,
            columns: columns.iter().map(|at| self.base[*at].clone()).collect(),
            rows: self.rows.map(|rows| rows * self.part.map_or(1.0, |part| part.count.into())),
            sends_hidden_rows: self.sends_hidden_rows,
        };
        let sql = query.sql().map_err(external)?;
        let key = self.key.as_ref().and_then(|key| columns.iter().position(|at| self.base[*at].column == *key));
        let mut fields: Vec<Field> = columns
            .iter()
            .zip(&names)
            .map(|(at, name)| {
                // Declared as not nullable, so that a NULL key fails: resuming depends on it.
                let is_key = self.key.as_ref() == Some(&self.base[*at].column);
                Field::new(name, self.base[*at].field.data_type().clone(), !is_key)
            })
            .collect();
        if fields.is_empty() {
            fields.push(Field::new(ROW_MARK, arrow::datatypes::DataType::Int64, false));
        }
        let rows = self.rows.map(|rows| rows as usize);
        let limit = self.limit.map(|limit| usize::try_from(limit).unwrap_or(usize::MAX));
        Ok(Arc::new(EdgeScan {
            ordinal,
            source: self.source.source.clone(),
            dialect: self.source.dialect,
            sql,
            part: self.part,
            key,
            definitions: self.definitions.iter().filter(|definition| !definition.is_empty()).cloned().collect(),
            keyset: key.and_then(|key| self.keyset(key, &query)),
            query,
            row_bytes: fields.iter().map(|field| width(field.data_type())).sum(),
            wire: Arc::new(Schema::new(fields)),
            rows: match (rows, limit) {
                (Some(rows), Some(limit)) => Some(rows.min(limit)),
                (rows, limit) => rows.or(limit),
            },
        }))
    }

    /// How to resume after a key in this column. `None` for a source that cannot tell whether its content has changed.
    fn keyset(&self, column: usize, query: &SourceQuery) -> Option<KeysetPlan> {
        if !find_capabilities(query.dialect).names_content() {
            return None;
        }
        let TableRef { schema, name, .. } = self.from.clone();
        Some(KeysetPlan { column, schema, table: name, rest: Arc::new(Rest { column, query: query.clone() }) })
    }

    /// A unique name for each column: its own if that is free.
    fn names(&self, columns: &[usize]) -> Vec<String> {
        let own: BTreeSet<&str> = self.base.iter().map(|base| base.column.name.as_str()).collect();
        let mut given: BTreeMap<String, usize> = BTreeMap::new();
        let mut names = Vec::with_capacity(columns.len());
        for at in columns {
            let name = &self.base[*at].column.name;
            let count = given.entry(name.clone()).or_default();
            *count += 1;
            let mut candidate = if *count == 1 { name.clone() } else { format!("{name}_{count}") };
            while *count > 1 && (own.contains(candidate.as_str()) || names.contains(&candidate)) {
                candidate.push('_');
            }
            names.push(candidate);
        }
        names
    }

    fn base_index(&self, expr: &Expr) -> Option<usize> {
        match expr {
            Expr::Column(column) => self.index_of(column),
            _ => None,
        }
    }

    pub(crate) fn index_of(&self, column: &Column) -> Option<usize> {
        self.base.iter().position(|base| base.column == *column)
    }
}

fn split_all(scalar: Scalar) -> Vec<Scalar> {
    match scalar {
        Scalar::And(all) => all,
        one => vec![one],
    }
}

pub(super) fn leaf(scan: Arc<EdgeScan>, schema: DFSchemaRef) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(EdgeScanNode { scan, schema }) })
}
