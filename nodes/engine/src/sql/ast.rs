//! Builds and reads nodes of the syntax tree, for the passes that rewrite it.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::{
    ast::{
        CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments,
        GroupByExpr, Ident, ObjectName, ObjectNamePart, Select, SelectFlavor, SelectItem,
        SelectItemQualifiedWildcardKind, SetExpr, TableAlias, TableFactor, TableWithJoins, Value, ValueWithSpan,
        helpers::attached_token::AttachedToken,
    },
    tokenizer::{Location, Span},
};
use greylag_protocol::{Result, diagnosis::Position};

use crate::{
    error::unsupported,
    limits::spend_steps,
    trees::{make_query, visit_expressions},
};

/// Most expressions that rewriting may add to a statement. BETWEEN SYMMETRIC is written out with its values twice, so
/// nested ones would double the statement at each level.
const COPIED_MAX: usize = 100_000;

/// Expressions that a sub-query counts as, since it takes as long to plan.
const SUBQUERY_SIZE: usize = 100;

/// Counts expressions that rewriting duplicates.
#[derive(Default)]
pub(crate) struct Copies(usize);

impl Copies {
    /// Call before duplicating an expression this many times. Returns GL1005 if the statement would grow too much.
    pub(crate) fn add(&mut self, expr: &Expr, times: usize) -> Result<()> {
        let mut size = 0;
        let _ = visit_expressions(expr, &mut |part| {
            let is_subquery = matches!(part, Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. });
            size += if is_subquery { SUBQUERY_SIZE } else { 1 };
            if size > COPIED_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        self.0 = self.0.saturating_add(size * times);
        if self.0 <= COPIED_MAX {
            spend_steps(size * times);
            return Ok(());
        }
        Err(unsupported("such deep nesting of BETWEEN SYMMETRIC or functions that return rows"))
    }
}

/// A function call.
pub(crate) fn call(name: Ident, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)));
    Expr::Function(Function {
        name: ObjectName::from(vec![name]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: args.collect(),
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// The text of a literal.
pub(crate) fn text(value: &Value) -> Option<&str> {
    match value {
        Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) | Value::UnicodeStringLiteral(text) => {
            Some(text)
        }
        Value::DollarQuotedString(quoted) => Some(&quoted.value),
        _ => None,
    }
}

pub(crate) fn literal(value: Value) -> Expr {
    Expr::Value(ValueWithSpan { value, span: Span::empty() })
}

/// The name by which DataFusion looks a function up.
pub(crate) fn function_name(name: &ObjectName) -> String {
    match name.0.as_slice() {
        [ObjectNamePart::Identifier(name)] => folded(name),
        _ => name.to_string(),
    }
}

/// A name as the planner compares it.
pub(crate) fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

/// The span of an alias whose function has one column, for which the alias stands too.
pub(crate) const SCALAR_ALIAS: Span =
    Span { start: Location { line: u64::MAX, column: 1 }, end: Location { line: u64::MAX, column: 1 } };
pub(crate) fn make_text(text: &str) -> Expr {
    literal(Value::SingleQuotedString(text.to_owned()))
}

pub(crate) fn make_number(number: i64) -> Expr {
    literal(Value::Number(number.to_string(), false))
}

pub(crate) fn cast(value: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: Box::new(value), data_type, array: false, format: None }
}

/// The arguments that are expressions without a name.
pub(crate) fn list_arguments(args: &mut [FunctionArg]) -> impl Iterator<Item = &mut Expr> {
    args.iter_mut()
        .filter_map(|arg| if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = arg { Some(expr) } else { None })
}

pub(crate) fn find_arguments(function: &mut Function) -> impl Iterator<Item = &mut Expr> {
    list_arguments(if let FunctionArguments::List(list) = &mut function.args { &mut list.args } else { &mut [] })
}

/// `SELECT columns FROM from`, with a name for each position.
pub(crate) fn make_select(columns: Vec<Expr>, name: impl Fn(usize) -> String, from: Option<TableFactor>) -> SetExpr {
    let named = columns
        .into_iter()
        .enumerate()
        .map(|(at, expr)| SelectItem::ExprWithAlias { expr, alias: Ident::new(name(at)) });
    select_items(named.collect(), from)
}

fn select_items(projection: Vec<SelectItem>, from: Option<TableFactor>) -> SetExpr {
    SetExpr::Select(Box::new(Select {
        select_token: AttachedToken::empty(),
        optimizer_hints: Vec::new(),
        distinct: None,
        select_modifiers: None,
        top: None,
        top_before_distinct: false,
        projection,
        exclude: None,
        into: None,
        from: from.into_iter().map(|relation| TableWithJoins { relation, joins: Vec::new() }).collect(),
        lateral_views: Vec::new(),
        prewhere: None,
        selection: None,
        connect_by: Vec::new(),
        group_by: GroupByExpr::Expressions(Vec::new(), Vec::new()),
        cluster_by: Vec::new(),
        distribute_by: Vec::new(),
        sort_by: Vec::new(),
        having: None,
        named_window: Vec::new(),
        qualify: None,
        window_before_qualify: false,
        value_table_mode: None,
        flavor: SelectFlavor::Standard,
    }))
}

/// Such a `SELECT` in FROM, whose columns are numbered after `prefix`. It can read the items before it.
pub(crate) fn make_derived(
    columns: Vec<Expr>,
    prefix: &str,
    from: Option<TableFactor>,
    alias: Option<TableAlias>,
) -> TableFactor {
    let subquery = Box::new(make_query(make_select(columns, |at| format!("{prefix}{at}"), from)));
    TableFactor::Derived { lateral: true, subquery, alias, sample: None }
}

/// Makes `LATERAL (SELECT (row).*) alias`.
pub(crate) fn make_expanded(row: Expr, alias: TableAlias) -> TableFactor {
    let star = SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(row), Default::default());
    let subquery = Box::new(make_query(select_items(vec![star], None)));
    TableFactor::Derived { lateral: true, subquery, alias: Some(alias), sample: None }
}

pub(crate) fn strip_brackets(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

/// The parts of an expression that is a column's name.
pub(crate) fn name_parts(expr: &Expr) -> Option<&[Ident]> {
    match strip_brackets(expr) {
        Expr::Identifier(name) => Some(std::slice::from_ref(name)),
        Expr::CompoundIdentifier(parts) => Some(parts),
        _ => None,
    }
}

/// The arguments of a call that has nothing else. A rewrite that took any other call apart would lose a clause.
pub(crate) fn find_plain_arguments(call: &Function) -> Option<&[FunctionArg]> {
    let Function {
        name: _,
        uses_odbc_syntax: _,
        parameters: FunctionArguments::None,
        args,
        filter: None,
        null_treatment: None,
        over: None,
        within_group,
    } = call
    else {
        return None;
    };
    match args {
        _ if !within_group.is_empty() => None,
        FunctionArguments::None => Some(&[]),
        FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses })
            if clauses.is_empty() =>
        {
            Some(args)
        }
        FunctionArguments::List(_) | FunctionArguments::Subquery(_) => None,
    }
}

/// The arguments of such a call if all are expressions without names.
pub(crate) fn find_plain_values(call: &Function) -> Option<Vec<&Expr>> {
    let values = find_plain_arguments(call)?.iter().map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    values.collect()
}

/// The name and the arguments of such a call.
pub(crate) fn read_plain_call(expr: &Expr) -> Option<(String, Vec<&Expr>)> {
    let Expr::Function(call) = expr else { return None };
    Some((function_name(&call.name), find_plain_values(call)?))
}

/// Where a node begins. `None` for one that a rewrite has made.
pub(crate) fn find_position(span: Span) -> Option<Position> {
    let Location { line, column } = span.start;
    (line > 0 && span.start != SCALAR_ALIAS.start).then(|| Position::new(line, column))
}
