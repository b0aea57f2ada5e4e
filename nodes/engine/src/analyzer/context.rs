//! What the binder asks while it binds one statement: tables from the statement's catalog, functions and
//! options from the session.
//!
//! INVARIANT: a table that the grant does not cover cannot be planned (GL2005), whatever the statement's parse said.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use arrow::{
    array::RecordBatch,
    datatypes::{DataType, FieldRef, Fields, SchemaRef},
};
use datafusion::{
    catalog::TableFunctionArgs,
    common::{DFSchema, Result, TableReference, plan_err},
    config::ConfigOptions,
    datasource::{cte_worktable::CteWorkTable, provider_as_source},
    execution::SessionState,
    logical_expr::{
        AggregateUDF, Expr, HigherOrderUDF, ScalarUDF, TableSource, WindowUDF,
        planner::{ContextProvider, ExprPlanner, TypePlanner},
        simplify::SimplifyContext,
    },
    optimizer::simplify_expressions::ExprSimplifier,
    sql::planner::ParserOptions,
};
use greylag_ports::planner::{Catalog, Grant, SystemTables};
use greylag_protocol::{ErrorCode, MeshError, messages::control::TableName, step::StepTimes};
use parking_lot::Mutex;

use super::{
    checked,
    governed::GovernedTable,
    keep_exact,
    limits::{chain, growth::check_arguments},
    memory::charge_expr,
    operators::Types,
    parameters::{Operand, OwnTypes},
    semantics::{operators::PostgresOperators, truth::SmallNumbers},
};
use crate::{
    catalog::{Resolved, SourceTable, SystemTable, logical_type::LogicalType, resolve},
    error::{external, mesh_error},
    functions::{call::unsupported, connection, overloads::add_overloads},
    limits::{self, memory::Account},
    nearest::suggestion,
};

/// Steps that planning an operator or a call counts as. Counting them also stops the planner with its statement.
const EXPRESSION_STEPS: usize = 16;

/// A table as one statement may see it.
pub(crate) struct VisibleTable {
    pub(crate) name: TableName,
    pub(crate) source: Arc<dyn TableSource>,
    /// Empty if there is none, or if a mask may make its values equal.
    pub(crate) primary_key: Vec<String>,
    /// Pairs of a column and another spelling that it has in the table's files.
    pub(crate) spellings: Vec<[String; 2]>,
    /// The columns of a source's table, the hidden ones too.
    pub(crate) all_columns: Fields,
}

/// A column of a table or of a composite type, as a member of the type of its rows.
pub(crate) struct Attribute {
    pub(crate) field: FieldRef,
    /// The source's name for the column's type.
    pub(crate) type_name: String,
    pub(crate) logical_type: Option<Arc<LogicalType>>,
}

/// The binder's view of one statement's world.
pub(crate) struct StatementContext<'a> {
    state: &'a SessionState,
    pub(crate) catalog: &'a Catalog,
    pub(crate) grant: &'a Grant,
    system: &'a Arc<dyn SystemTables>,
    /// Those of the session, between ours.
    operators: Vec<Arc<dyn ExprPlanner>>,
    pub(crate) own_types: OwnTypes,
    /// The values of the placeholders, unless the statement is only described.
    pub(crate) values: Option<&'a RecordBatch>,
    /// The placeholders whose values have become constants of the plan, with the types that they should have.
    pub(crate) constants: Mutex<BTreeMap<String, DataType>>,
    /// The placeholders that the statement computes with.
    pub(crate) operands: Mutex<BTreeMap<String, Operand>>,
    /// Time that row filters and masks have taken.
    times: Mutex<StepTimes>,
}

impl<'a> StatementContext<'a> {
    pub(crate) fn new(
        state: &'a SessionState,
        catalog: &'a Catalog,
        grant: &'a Grant,
        system: &'a Arc<dyn SystemTables>,
    ) -> Self {
        let mut operators = [&[Arc::new(PostgresOperators) as _], state.expr_planners()].concat();
        operators.push(Arc::new(SmallNumbers));

        Self {
            state,
            catalog,
            grant,
            system,
            operators,
            own_types: OwnTypes::new(),
            values: None,
            constants: Mutex::default(),
            operands: Mutex::default(),
            times: Mutex::default(),
        }
    }

    /// The context of a nested view's query.
    pub(crate) fn enter_view<'b>(&'b self, catalog: &'b Catalog, grant: &'b Grant) -> StatementContext<'b> {
        StatementContext::new(self.state, catalog, grant, self.system)
    }

    pub(crate) fn times(&self) -> StepTimes {
        *self.times.lock()
    }

    /// DataFusion's own defaults, as the session has them.
    pub(crate) fn parser_options(&self) -> ParserOptions {
        let options = &self.state.config_options().sql_parser;
        ParserOptions {
            parse_float_as_decimal: options.parse_float_as_decimal,
            enable_ident_normalization: options.enable_ident_normalization,
            support_varchar_with_length: options.support_varchar_with_length,
            enable_options_value_normalization: options.enable_options_value_normalization,
            collect_spans: options.collect_spans,
            map_string_types_to_utf8view: options.map_string_types_to_utf8view,
            default_null_ordering: options.default_null_ordering.as_str().into(),
        }
    }

    /// Computes an expression that has no columns. One that has some, or a placeholder, does not become a literal.
    pub(crate) fn compute_constant(&self, expr: Expr) -> Result<Expr> {
        check_arguments(std::slice::from_ref(&expr))?;
        let context = SimplifyContext::builder()
            .with_config_options(Arc::clone(self.state.config_options()))
            .with_query_execution_start_time(self.state.execution_props().query_execution_start_time)
            .build();
        let simplifier = ExprSimplifier::new(context);
        let schema = DFSchema::empty();
        let typed = checked(simplifier.coerce(keep_exact(expr, &schema)?, &schema)?, &schema)?;
        simplifier.simplify(charge_expr(typed, &Account::planning())?)
    }

    pub(crate) fn find_table(&self, name: &TableReference) -> Result<VisibleTable> {
        let resolved = resolve(self.catalog, name).map_err(external)?;
        let source = self.open_table(&resolved).map_err(external)?;
        let mut visible = VisibleTable {
            name: resolved.name(),
            source,
            primary_key: Vec::new(),
            spellings: Vec::new(),
            all_columns: Fields::empty(),
        };
        if let Resolved::Source { source, index } = &resolved {
            let table = &source.tables[*index];
            if table.columns.is_composite_type() {
                return plan_err!("`{name}` is a composite type, which has no rows");
            }
            let mut masks = self.grant.obligation(&visible.name).into_iter().flat_map(|obligation| &obligation.masks);
            if !masks.any(|mask| table.primary_key.contains(&mask.column)) {
                visible.primary_key.clone_from(&table.primary_key);
            }
            visible.spellings.extend(table.columns.list_spellings());
            visible.all_columns = table.columns.0.fields().clone();
        }
        Ok(visible)
    }

    /// Lists the columns of a table or a composite type, without those that policies hide.
    pub(crate) fn find_row_type(&self, name: &TableReference) -> Result<Vec<Attribute>> {
        let resolved = resolve(self.catalog, name).map_err(external)?;
        let governed = self.open_table(&resolved).map_err(external)?.schema();
        let visible: HashSet<&String> = governed.fields().iter().map(|field| field.name()).collect();
        let Resolved::Source { source, index } = resolved else { return unsupported("a system table as a type") };
        let table = SourceTable::new(source, index);
        let columns = table.columns().fields().iter().enumerate().filter(|(_, field)| visible.contains(field.name()));
        let attributes = columns.map(|(at, field)| {
            table.readable(at).map_err(external)?;
            let type_name = table.table().native.get(at).map(|native| native.type_name.clone()).unwrap_or_default();
            Ok(Attribute { field: Arc::clone(field), type_name, logical_type: table.logical_types()[at].clone() })
        });
        attributes.collect()
    }

    fn open_table(&self, resolved: &Resolved) -> greylag_protocol::Result<Arc<dyn TableSource>> {
        let full = resolved.name();
        if !self.grant.covers(&full) {
            let message = format!("the decision about this statement does not cover `{full}`");
            return Err(MeshError::new(ErrorCode::NoDecision, message));
        }
        let table: Arc<dyn TableSource> = match resolved {
            Resolved::Source { source, index } => Arc::new(SourceTable::new(Arc::clone(source), *index)),
            Resolved::System(table) => match SystemTable::find(table, self.system) {
                Some(table) => provider_as_source(Arc::new(table)),
                None => {
                    let known: Vec<&str> = self.system.schemas().into_iter().map(|(name, _)| name).collect();
                    let near = suggestion(table, &known);
                    let message = format!("table `{full}` is not known{near}");
                    return Err(MeshError::new(ErrorCode::UnknownTable, message));
                }
            },
        };
        match self.grant.obligation(&full) {
            Some(obligation) => {
                let mut times = self.times.lock();
                let governed = GovernedTable::new(&full, table, obligation, self.grant.salt(), &mut times);
                Ok(Arc::new(governed.map_err(|error| explain_past_version(resolved, mesh_error(error)))?))
            }
            None => Ok(table),
        }
    }
}

/// A decision is made for today's columns, so it is no fault if a past version lacks one that it names.
fn explain_past_version(resolved: &Resolved, error: MeshError) -> MeshError {
    let Resolved::Source { source, index } = resolved else { return error };
    let name = resolved.name();
    if error.code != ErrorCode::NoDecision || source.tables[*index].name == name.table {
        return error;
    }
    MeshError::new(ErrorCode::Denied, format!("the policies of `{name}` name a column that this version lacks"))
}

impl ContextProvider for StatementContext<'_> {
    fn get_table_source(&self, name: TableReference) -> Result<Arc<dyn TableSource>> {
        Ok(self.find_table(&name)?.source)
    }

    fn get_table_function_source(&self, name: &str, args: Vec<Expr>) -> Result<Arc<dyn TableSource>> {
        let Some(function) = self.state.table_functions().get(name) else {
            let known = sorted(self.state.table_functions().keys());
            return plan_err!("table function `{name}` is not known; there is {}", known.join(", "));
        };
        let args: Vec<Expr> = args.into_iter().map(|arg| self.compute_constant(arg)).collect::<Result<_>>()?;
        let arguments = TableFunctionArgs::new(&args, self.state);
        Ok(provider_as_source(function.create_table_provider_with_args(arguments)?))
    }

    fn create_cte_work_table(&self, name: &str, schema: SchemaRef) -> Result<Arc<dyn TableSource>> {
        Ok(provider_as_source(Arc::new(CteWorkTable::new(name, schema))))
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        limits::spend_steps(EXPRESSION_STEPS);
        &self.operators
    }

    fn get_type_planner(&self) -> Option<Arc<dyn TypePlanner>> {
        Some(Arc::new(Types))
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        limits::spend_steps(EXPRESSION_STEPS);
        let known = self.state.scalar_functions().get(name).cloned().map(add_overloads);
        known.or_else(|| chain::chain(name)).or_else(|| connection::find_function(name, self.system.get_session()))
    }

    fn get_higher_order_meta(&self, name: &str) -> Option<Arc<HigherOrderUDF>> {
        self.state.higher_order_functions().get(name).cloned()
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        self.state.aggregate_functions().get(name).cloned()
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        self.state.window_functions().get(name).cloned()
    }

    fn get_variable_type(&self, _: &[String]) -> Option<DataType> {
        None
    }

    fn options(&self) -> &ConfigOptions {
        self.state.config_options()
    }

    fn udf_names(&self) -> Vec<String> {
        sorted(self.state.scalar_functions().keys())
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        sorted(self.state.higher_order_functions().keys())
    }

    fn udaf_names(&self) -> Vec<String> {
        sorted(self.state.aggregate_functions().keys())
    }

    fn udwf_names(&self) -> Vec<String> {
        sorted(self.state.window_functions().keys())
    }
}

fn sorted<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut names: Vec<String> = names.cloned().collect();
    names.sort();
    names
}
