//! Functions that return rows. Each has a scalar function that returns its column as a list, which `unnest` turns into
//! rows. In FROM, its arguments may be columns of the tables before it.
//!
//! ```text
//! FROM t, json_each_text(t.doc) WITH ORDINALITY e
//! FROM t, LATERAL (SELECT unnest(a), unnest(b), unnest(array_ordinals(a, b))
//!                  FROM (SELECT json_keys(t.doc) AS a, json_value_texts(t.doc) AS b)) e (key, value, ordinality)
//! ```

use std::{mem, ops::ControlFlow};

use datafusion::sql::sqlparser::ast::{
    AccessExpr, ArrayElemTypeDef, DataType, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName, Query, Select,
    TableAlias, TableAliasColumnDef, TableFactor, TableFunctionArgs, UnaryOperator, Value, VisitorMut,
};
use greylag_protocol::{MeshError, Result};

use super::type_names::name_array_type;
use crate::{
    error::unsupported,
    sql::ast::{
        Copies, SCALAR_ALIAS, call, cast, find_arguments, find_plain_values, folded, function_name, list_arguments,
        make_derived, make_expanded, make_number, make_text,
    },
    sql::row_types::{NamedCast, POPULATING},
    trees::{into_flow, into_result, take_expr, visit_mut},
};

/// The function of its list, its name if it has one, and whether it is JSON.
type Column = (&'static str, Option<&'static str>, bool);

/// Names without `json` or `jsonb` before them, and their columns.
const JSON_FUNCTIONS: [(&str, &[Column]); 8] = [
    ("_array_elements", &[("json_elements", Some("value"), true)]),
    ("_array_elements_text", &[("json_element_texts", Some("value"), false)]),
    ("_each", &[("json_keys", Some("key"), false), ("json_values", Some("value"), true)]),
    ("_each_text", &[("json_keys", Some("key"), false), ("json_value_texts", Some("value"), false)]),
    ("_object_keys", &[("json_keys", None, false)]),
    ("_path_query", &[("jsonb_path_values", None, true)]),
    ("_to_record", &[("json_alone", None, false)]),
    ("_to_recordset", &[("json_elements", None, false)]),
];
const OTHER_FUNCTIONS: [(&str, &[Column]); 6] = [
    ("generate_series", &[("series_values", None, false)]),
    ("generate_subscripts", &[("array_subscripts", None, false)]),
    ("range", &[("range", None, false)]),
    ("regexp_matches", &[("regexp_all_matches", None, false)]),
    ("regexp_split_to_table", &[("regexp_split_to_array", None, false)]),
    ("string_to_table", &[("string_to_array", None, false)]),
];

fn find_columns(name: &str) -> Option<&'static [Column]> {
    let (functions, name) = match name.strip_prefix("jsonb").or_else(|| name.strip_prefix("json")) {
        Some(rest) => (&JSON_FUNCTIONS[..], rest),
        None => (&OTHER_FUNCTIONS[..], name),
    };
    functions.iter().find(|(known, _)| *known == name).map(|(_, columns)| *columns)
}

#[cfg(test)]
pub(crate) fn list_names() -> impl Iterator<Item = String> {
    let json = JSON_FUNCTIONS.iter().flat_map(|(name, _)| [format!("json{name}"), format!("jsonb{name}")]);
    json.chain(OTHER_FUNCTIONS.iter().map(|(name, _)| *name).chain(["unnest"]).chain(POPULATING).map(str::to_owned))
}

pub(crate) fn returns_rows(name: &str) -> bool {
    name == "unnest" || POPULATING.contains(&name) || find_columns(name).is_some()
}

/// One column of a call.
struct Output {
    list: Expr,
    name: Option<&'static str>,
    json: Option<DataType>,
}

impl Output {
    fn unnest(&self, list: Expr) -> Expr {
        let values = call(Ident::new("unnest"), vec![list]);
        if let Some(json) = &self.json { cast(values, json.clone()) } else { values }
    }
}

fn list_outputs(name: &str, mut args: Vec<Expr>, copies: &mut Copies) -> Result<Vec<Output>> {
    let Some(columns) = find_columns(name) else {
        return Ok(args.into_iter().map(|list| Output { list, name: None, json: None }).collect());
    };
    let json = if name.starts_with("jsonb") { DataType::JSONB } else { DataType::JSON };
    match (name, args.len()) {
        ("generate_series", 1) => args = [make_number(0)].into_iter().chain(args).chain([make_number(1)]).collect(),
        ("generate_series", 2) => args.push(make_number(1)),
        (_, 1..) if json == DataType::JSONB => args[0] = cast(take_expr(&mut args[0]), DataType::JSONB),
        _ => {}
    }
    args.iter().try_for_each(|arg| copies.add(arg, columns.len() - 1))?;
    let outputs = columns.iter().enumerate().map(|(at, (function, name, is_json))| {
        let args = if at + 1 == columns.len() { mem::take(&mut args) } else { args.clone() };
        Output { list: call(Ident::new(*function), args), name: *name, json: is_json.then(|| json.clone()) }
    });
    Ok(outputs.collect())
}

/// Rewrites such calls in a select list, and in the clauses that may repeat them.
pub(crate) fn rewrite_select(select: &mut Select, copies: &mut Copies) -> Result<()> {
    let mut calls = Calls { copies, depth: 0, lists: Vec::new() };
    into_result(visit_mut(&mut select.projection, &mut calls))?;
    into_result(visit_mut(&mut select.distinct, &mut calls))?;
    into_result(visit_mut(&mut select.group_by, &mut calls))
}

pub(crate) fn rewrite_order(query: &mut Query, copies: &mut Copies) -> Result<()> {
    into_result(visit_mut(&mut query.order_by, &mut Calls { copies, depth: 0, lists: Vec::new() }))
}

struct Calls<'a> {
    copies: &'a mut Copies,
    /// Sub-queries around the current node.
    depth: usize,
    /// Addresses of expressions that stand where a list is expected. There `generate_series` is one, as in DuckDB.
    lists: Vec<*const Expr>,
}

impl Calls<'_> {
    /// `column` is set for `(json_each(doc)).key`.
    fn rewrite_call(&mut self, expr: &mut Expr, column: Option<&str>) -> Result<Option<Expr>> {
        let is_list = self.lists.contains(&std::ptr::from_ref(expr));
        let Expr::Function(function) = expr else { return Ok(None) };
        let name = function_name(&function.name);
        if find_columns(&name).is_none() || name == "range" || is_list && name == "generate_series" {
            return Ok(None);
        }
        if find_plain_values(function).is_none() {
            return Ok(None);
        }
        let args = find_arguments(function).map(take_expr).collect();
        let mut outputs = list_outputs(&name, args, self.copies)?;
        outputs.retain(|output| column.is_none() || output.name == column);
        match &mut outputs[..] {
            [output] if !name.contains("_record") => {
                let list = take_expr(&mut output.list);
                Ok(Some(output.unnest(list)))
            }
            _ => Err(unsupported(format_args!("the whole row of `{name}` outside of FROM"))),
        }
    }
}

impl VisitorMut for Calls<'_> {
    type Break = MeshError;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<MeshError> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<MeshError> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        let rewritten = match expr {
            _ if self.depth > 0 => Ok(None),
            Expr::CompoundFieldAccess { root, access_chain } => match (&mut **root, &access_chain[..]) {
                (Expr::Nested(inner), [AccessExpr::Dot(Expr::Identifier(column))]) => {
                    self.rewrite_call(inner, Some(&folded(column)))
                }
                _ => Ok(None),
            },
            _ => self.rewrite_call(expr, None),
        };
        into_flow(rewritten.map(|rewritten| rewritten.into_iter().for_each(|rows| *expr = rows)))?;
        let is_series =
            |arg: &&mut Expr| matches!(arg, Expr::Function(call) if function_name(&call.name) == "generate_series");
        let operands: Vec<&mut Expr> = match expr {
            Expr::Function(call) if takes_list(&function_name(&call.name)) => find_arguments(call).take(1).collect(),
            Expr::AnyOp { right: list, .. }
            | Expr::AllOp { right: list, .. }
            | Expr::CompoundFieldAccess { root: list, .. } => vec![list],
            _ => Vec::new(),
        };
        self.lists.extend(operands.into_iter().filter(is_series).map(|list| std::ptr::from_ref(list)));
        ControlFlow::Continue(())
    }
}

fn takes_list(name: &str) -> bool {
    matches!(name, "unnest" | "cardinality" | "flatten")
        || name.starts_with("list_")
        || name.starts_with("array_") && name != "array_agg"
}

/// Rewrites such a call in FROM.
pub(crate) fn rewrite_factor(factor: &mut TableFactor, copies: &mut Copies) -> Result<()> {
    let is_known = |name: &ObjectName, args: &[FunctionArg]| {
        returns_rows(&function_name(name))
            && args.iter().all(|arg| matches!(arg, FunctionArg::Unnamed(FunctionArgExpr::Expr(_))))
    };
    let (mut name, mut args, alias, has_ordinals) = match factor {
        TableFactor::UNNEST { array_exprs, alias, with_offset: false, with_ordinality, .. } => {
            ("unnest".to_owned(), array_exprs.iter_mut().collect::<Vec<_>>(), alias, *with_ordinality)
        }
        TableFactor::Table {
            name,
            args: Some(TableFunctionArgs { args, settings: None }),
            alias,
            with_ordinality,
            sample: None,
            ..
        }
        | TableFactor::Function { name, args, alias, with_ordinality, .. }
            if is_known(name, args) =>
        {
            (function_name(name), list_arguments(args).collect(), alias, *with_ordinality)
        }
        _ => return Ok(()),
    };
    let is_series = matches!(name.as_str(), "generate_series" | "range");
    let given = alias.take();
    if POPULATING.contains(&name.as_str()) {
        if !args.first().is_some_and(|base| is_null_record(base)) {
            if has_ordinals {
                return Err(unsupported(format_args!("WITH ORDINALITY after `{name}`")));
            }
            let row = call(Ident::new(&name), args.into_iter().map(take_expr).collect());
            *factor = make_expanded(row, name_columns(given, &name, &[], false));
            return Ok(());
        }
        // The alias declares the columns.
        name = name.replace("populate", "to");
        args.remove(0);
    }
    // DataFusion's function makes its rows one batch after the other, so that they need no memory.
    if is_series && !has_ordinals && args.iter().all(|arg| is_whole_number(arg)) {
        *alias = Some(name_columns(given, &name, &[None], false));
        return Ok(());
    }

    let mut outputs = list_outputs(&name, args.into_iter().map(take_expr).collect(), copies)?;
    let names: Vec<_> = outputs.iter().map(|output| output.name).collect();
    let mut alias = name_columns(given.clone(), &name, &names, has_ordinals);
    if name == "unnest" && !has_ordinals {
        // Without an alias, the fields of structs are its columns.
        let (alias, array_exprs) = (given.and(Some(alias)), outputs.into_iter().map(|output| output.list).collect());
        *factor = TableFactor::UNNEST {
            alias,
            array_exprs,
            with_offset: false,
            with_offset_alias: None,
            with_ordinality: false,
        };
        return Ok(());
    }
    let lists: Vec<Expr> = (0..outputs.len()).map(|at| Expr::Identifier(Ident::new(format!("__list{at}")))).collect();
    let inner = outputs.iter_mut().map(|output| take_expr(&mut output.list)).collect();
    let mut columns: Vec<Expr> = outputs.iter().zip(&lists).map(|(output, list)| output.unnest(list.clone())).collect();
    if name.contains("_record") {
        columns = read_members(&call(Ident::new("json_require_object"), columns), &mut alias)?;
    }
    columns.extend(has_ordinals.then(|| call(Ident::new("unnest"), vec![call(Ident::new("array_ordinals"), lists)])));
    let inner = make_derived(inner, "__list", None, None);
    *factor = make_derived(columns, "__column", Some(inner), Some(alias));
    Ok(())
}

fn is_null_record(expr: &Expr) -> bool {
    NamedCast::read(expr).is_some_and(|cast| cast.is_to_record() && cast.is_of_null())
}

fn is_whole_number(expr: &Expr) -> bool {
    match expr {
        Expr::Value(value) => matches!(&value.value, Value::Number(digits, _) if digits.parse::<i64>().is_ok()),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } | Expr::Nested(expr) => is_whole_number(expr),
        Expr::Cast { expr, data_type: DataType::BigInt(_) | DataType::Int(_) | DataType::Integer(_), .. } => {
            is_whole_number(expr)
        }
        _ => false,
    }
}

/// Completes the alias. A single column without a name of its own has that of the table.
fn name_columns(given: Option<TableAlias>, function: &str, names: &[Option<&str>], has_ordinals: bool) -> TableAlias {
    let default = match (&given, function) {
        (Some(alias), _) if names.len() == 1 => alias.name.clone(),
        (None, "generate_series" | "range") => Ident::new("value"),
        _ => Ident::new(function),
    };
    let mut alias =
        given.unwrap_or(TableAlias { explicit: true, name: Ident::new(function), columns: Vec::new(), at: None });
    let all = names.iter().enumerate().map(|(at, name)| match name {
        Some(name) => Ident::new(*name),
        None if at == 0 => default.clone(),
        None => Ident::new(format!("{function}{}", at + 1)),
    });
    let missing = all.chain(has_ordinals.then(|| Ident::new("ordinality"))).skip(alias.columns.len());
    alias.columns.extend(missing.map(|name| TableAliasColumnDef { name, data_type: None }).collect::<Vec<_>>());
    if names.len() == 1 && !has_ordinals && !function.contains("_record") {
        alias.name.span = SCALAR_ALIAS;
    }
    alias
}

/// The columns of `json_to_record(doc) AS r (a int, b text)`.
fn read_members(object: &Expr, alias: &mut TableAlias) -> Result<Vec<Expr>> {
    let columns = alias.columns.iter_mut().map(|column| {
        let mut data_type = column
            .data_type
            .take()
            .ok_or_else(|| MeshError::invalid_statement("a record needs columns with types: `AS r (a int, b text)`"))?;
        let member = |function| call(Ident::new(function), vec![object.clone(), make_text(&folded(&column.name))]);
        let document = || call(Ident::new("nullif"), vec![member("json_get"), make_text("null")]);
        name_array_type(&mut data_type);
        match &data_type {
            DataType::Array(ArrayElemTypeDef::SquareBracket(element, _))
                if !matches!(**element, DataType::Array(_) | DataType::JSON | DataType::JSONB) =>
            {
                Ok(cast(call(Ident::new("json_vector"), vec![document()]), data_type))
            }
            DataType::Array(_) => Err(unsupported("an array of JSON or of arrays as a column of a record from JSON")),
            DataType::JSON | DataType::JSONB => Ok(cast(document(), data_type)),
            _ => Ok(cast(member("json_get_text"), data_type)),
        }
    });
    columns.collect()
}
