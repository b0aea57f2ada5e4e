//! Binds a call: finds its function, binds its arguments, and refuses the clauses that the function does not take.
//! `aggregates` and `windows` finish the calls of their kinds.

use arrow::datatypes::DataType;
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::{
        Cast, Expr, Signature,
        arguments::{ArgumentName, resolve_function_arguments},
        cast,
        expr::{NullTreatment, ScalarFunction, Unnest},
        lit,
        planner::ContextProvider,
    },
    sql::sqlparser::{
        ast::{
            self, DuplicateTreatment, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
            FunctionArgumentList, FunctionArguments, Ident, OrderByExpr, Spanned, WindowType,
        },
        tokenizer::Span,
    },
};
use greylag_protocol::{decimal::UNCONSTRAINED, text::list::elements};

use super::{
    array_literals::DIMENSIONS_MAX,
    elements::count_element_arguments,
    literals::{adopt_type, find_element, find_text},
    mistakes::{Condition, reject},
    names::list_name_parts,
    nodes::{has_aggregate, has_set_function, has_window_function},
    scope::Clause,
    state::Binder,
};
use crate::{
    error::{external, is_postgres_function},
    functions::{call::unsupported, json::writes_arguments, name_type},
    nearest::suggestion,
    sql::{
        ast::{function_name, read_plain_call},
        markers::VARIADIC,
        semantics::set_functions::returns_rows,
    },
};

/// Functions that read a literal in quotes as a number.
const OF_NUMBERS: [&str; 14] =
    ["abs", "div", "exp", "gcd", "lcm", "ln", "log", "log10", "mod", "pow", "power", "round", "sign", "sqrt"];
/// Functions that read a literal in quotes as the type of their other arguments.
const OF_ONE_TYPE: [&str; 4] = ["coalesce", "greatest", "least", "nullif"];

/// The parts of a call, wherever the syntax has them.
pub(super) struct Call<'a> {
    pub(super) name: String,
    pub(super) span: Span,
    pub(super) args: &'a [FunctionArg],
    pub(super) is_distinct: bool,
    pub(super) order_by: &'a [OrderByExpr],
    pub(super) within_group: &'a [OrderByExpr],
    pub(super) filter: Option<&'a ast::Expr>,
    pub(super) null_treatment: Option<NullTreatment>,
    pub(super) over: Option<&'a WindowType>,
}

impl<'a> Call<'a> {
    fn read(function: &'a Function) -> Result<Self> {
        let Function { name, uses_odbc_syntax: _, parameters, args, filter, null_treatment, over, within_group } =
            function;
        if *parameters != FunctionArguments::None {
            return unsupported("a function with two argument lists");
        }
        let mut call = Self {
            name: function_name(name),
            span: name.span(),
            args: &[],
            is_distinct: false,
            order_by: &[],
            within_group,
            filter: filter.as_deref(),
            null_treatment: null_treatment.map(Into::into),
            over: over.as_ref(),
        };
        let FunctionArguments::List(FunctionArgumentList { duplicate_treatment, args, clauses }) = args else {
            return Ok(call);
        };
        call.args = args;
        call.is_distinct = *duplicate_treatment == Some(DuplicateTreatment::Distinct);
        for clause in clauses {
            let refused = match clause {
                FunctionArgumentClause::OrderBy(keys) if within_group.is_empty() => {
                    call.order_by = keys;
                    continue;
                }
                FunctionArgumentClause::IgnoreOrRespectNulls(nulls) if null_treatment.is_none() => {
                    call.null_treatment = Some((*nulls).into());
                    continue;
                }
                FunctionArgumentClause::OrderBy(_) => "ORDER BY beside WITHIN GROUP",
                FunctionArgumentClause::IgnoreOrRespectNulls(_) => "a second IGNORE NULLS or RESPECT NULLS",
                FunctionArgumentClause::Limit(_) => "LIMIT",
                FunctionArgumentClause::OnOverflow(_) => "ON OVERFLOW",
                FunctionArgumentClause::Having(_) => "HAVING",
                FunctionArgumentClause::Separator(_) => "SEPARATOR",
                FunctionArgumentClause::JsonNullClause(_) => "ON NULL",
                FunctionArgumentClause::JsonReturningClause(_) => "RETURNING",
            };
            return unsupported(format_args!("{refused} among the arguments of `{}`", call.name));
        }
        Ok(call)
    }

    /// Returns GL1004 for a clause that only aggregates take.
    pub(super) fn refuse_aggregate_clauses(&self) -> Result<()> {
        self.refuse_clause(self.is_distinct, "DISTINCT")?;
        self.refuse_clause(!self.order_by.is_empty(), "ORDER BY among the arguments")?;
        self.refuse_clause(self.filter.is_some(), "FILTER")?;
        self.refuse_clause(!self.within_group.is_empty(), "WITHIN GROUP")
    }

    /// Returns GL1004 for any clause beside the arguments.
    fn refuse_all_clauses(&self) -> Result<()> {
        self.refuse_aggregate_clauses()?;
        self.refuse_clause(self.over.is_some(), "OVER")?;
        self.refuse_clause(self.null_treatment.is_some(), "IGNORE NULLS")
    }

    pub(super) fn refuse_clause(&self, is_present: bool, clause: &str) -> Result<()> {
        if !is_present {
            return Ok(());
        }
        reject(Condition::WrongObjectType, self.span, format_args!("function `{}` does not take {clause}", self.name))
    }
}

impl Binder<'_> {
    pub(super) fn bind_call(&mut self, function: &Function) -> Result<Expr> {
        let call = Call::read(function)?;
        let name = call.name.as_str();
        if let FunctionArguments::Subquery(query) = &function.args {
            call.refuse_all_clauses()?;
            return if name == "array" {
                self.bind_array_subquery(query)
            } else {
                unsupported("a query as an argument")
            };
        }
        if let Some(bound) = self.bind_special_form(&call)? {
            return call.refuse_all_clauses().map(|()| bound);
        }
        if let Some(scalar) = self.context.get_function_meta(name) {
            call.refuse_all_clauses()?;
            let Some(mut args) = self.bind_variadic_arguments(&call, scalar.signature())? else {
                return Ok(lit(ScalarValue::Null));
            };
            self.adopt_arguments(name, &mut args)?;
            if let ("array_to_string", [array, ..]) = (scalar.name(), &mut args[..]) {
                *array = self.write_elements(std::mem::take(array))?;
            }
            let united = count_element_arguments(scalar.name()).min(args.len());
            self.unite_elements(&mut args[..united]);
            if matches!(scalar.name(), "array_append" | "array_prepend") && self.enclose_decimal(&mut args) {
                return self.call_function("array_concat", args);
            }
            return Ok(Expr::ScalarFunction(ScalarFunction::new_udf(scalar, args)));
        }
        let is_aggregate = self.context.get_aggregate_meta(name).is_some();
        let is_window_function = self.context.get_window_meta(name).is_some();
        match call.over {
            _ if !is_aggregate && !is_window_function => self.reject_unknown_function(&call),
            Some(window) => self.bind_window_call(&call, window),
            None if is_aggregate || !call.within_group.is_empty() => self.bind_aggregate(&call),
            None => reject(Condition::WrongObjectType, call.span, format_args!("function `{name}` needs OVER")),
        }
    }

    /// Binds what is written like a call, but is no function of the session.
    fn bind_special_form(&mut self, call: &Call<'_>) -> Result<Option<Expr>> {
        Ok(Some(match (call.name.as_str(), call.args) {
            ("row", args) => {
                let members = self.bind_row_arguments(args)?;
                self.make_row(members)?
            }
            ("unnest" | "unnest_outer", [FunctionArg::Unnamed(FunctionArgExpr::Expr(written))]) => {
                let list = self.bind_expr(written)?;
                self.make_unnest(list, call.name == "unnest_outer", written)?
            }
            ("map" | "make_map", _) => {
                let args = self.bind_arguments(call, None)?;
                let is_list = |arg: &Expr| self.derive_type(arg).is_ok_and(|found| found.is_list());
                match call.name == "map" && args.len() == 2 && args.iter().all(is_list) {
                    true => self.call_function("map", args)?,
                    false => self.require_planner("MAP", args, |planner, args| planner.plan_make_map(args))?,
                }
            }
            ("array_fill", [_, _]) => {
                let args = self.bind_arguments(call, None)?;
                self.fill_dimensions(args)?
            }
            _ => return self.bind_snowflake_form(call),
        }))
    }

    /// The number of dimensions decides the type of `array_fill`, so several lengths have to be written out.
    fn fill_dimensions(&self, mut args: Vec<Expr>) -> Result<Expr> {
        match &mut args[..] {
            [value, Expr::ScalarFunction(lengths)]
                if lengths.name() == "make_array" && (2..=DIMENSIONS_MAX).contains(&lengths.args.len()) =>
            {
                lengths.args.drain(..).try_rfold(std::mem::take(value), |element, length| {
                    self.call_function("array_fill", vec![element, self.call_function("make_array", vec![length])?])
                })
            }
            _ => self.call_function("array_fill", args),
        }
    }

    pub(super) fn make_unnest(&self, list: Expr, outer: bool, written: &ast::Expr) -> Result<Expr> {
        if !self.scope.clause.allows_set_functions() {
            return unsupported(format_args!("a function that returns rows in {}", self.scope.clause.describe()));
        }
        let list = match self.derive_type(&list)? {
            DataType::Null => cast(list, DataType::new_list(DataType::Utf8, true)),
            DataType::Struct(_) => list,
            other if other.is_list() => list,
            other => {
                let message = format_args!("function `unnest` does not take ({})", name_type(&other));
                return reject(Condition::UndefinedFunction, written.span(), message);
            }
        };
        Ok(Expr::Unnest(Unnest { expr: Box::new(list), outer }))
    }

    /// Binds the arguments, and puts named ones into the order of the function's signature.
    pub(super) fn bind_arguments(&mut self, call: &Call<'_>, signature: Option<&Signature>) -> Result<Vec<Expr>> {
        let mut names = Vec::with_capacity(call.args.len());
        let mut values = Vec::with_capacity(call.args.len());
        for arg in call.args {
            let (name, value) = match arg {
                FunctionArg::Unnamed(value) => (None, value),
                FunctionArg::Named { name, arg, operator: _ }
                | FunctionArg::ExprNamed { name: ast::Expr::Identifier(name), arg, operator: _ } => (Some(name), arg),
                FunctionArg::ExprNamed { .. } => return unsupported("an argument with a computed name"),
            };
            names.push(name.map(|it| ArgumentName { value: it.value.clone(), is_quoted: it.quote_style.is_some() }));
            values.push(self.bind_argument(value, call)?);
        }
        match signature.and_then(|signature| signature.parameter_names.as_ref()) {
            _ if names.iter().all(Option::is_none) => Ok(values),
            Some(parameters) => resolve_function_arguments(parameters, values, names),
            None => unsupported(format_args!("`{}` with named arguments", call.name)),
        }
    }

    fn bind_argument(&mut self, arg: &FunctionArgExpr, call: &Call<'_>) -> Result<Expr> {
        let writes_json = writes_arguments(&call.name);
        let only_counts = call.name == "count" && !call.is_distinct;
        let needs_no_struct = writes_json || only_counts;
        let row = match arg {
            FunctionArgExpr::Expr(value) if needs_no_struct && self.is_row(value)? => self.bind_row(value)?,
            FunctionArgExpr::Expr(value) => return self.bind_expr(value),
            FunctionArgExpr::QualifiedWildcard(table) => {
                let table = list_name_parts(table)?;
                if !needs_no_struct || self.require_relation(&table)?.item.is_scalar {
                    return self.bind_whole_row(&table);
                }
                self.read_table_row(&table)?
            }
            FunctionArgExpr::Wildcard | FunctionArgExpr::WildcardWithOptions(_) => {
                let message = format_args!("function `{}` does not take `*` here", call.name);
                return reject(Condition::WrongObjectType, call.span, message);
            }
        };
        if writes_json { self.make_json_object(row) } else { Ok(row.marker.unwrap_or_else(|| lit(1_i64))) }
    }

    /// Binds arguments of which the last may be `VARIADIC array`. `None` if that array is NULL, and so is the result.
    fn bind_variadic_arguments(&mut self, call: &Call<'_>, signature: &Signature) -> Result<Option<Vec<Expr>>> {
        let Some((array, fixed)) = split_variadic(call.args) else {
            return self.bind_arguments(call, Some(signature)).map(Some);
        };
        let mut args = self.bind_arguments(&Call { name: call.name.clone(), args: fixed, ..*call }, None)?;
        match list_written_elements(self.bind_expr(array)?)? {
            Some(elements) if elements.is_empty() && call.name.starts_with("concat") => args.push(lit("")),
            Some(elements) => args.extend(elements),
            None if call.name == "format" => {}
            None => return Ok(None),
        }
        Ok(Some(args))
    }

    /// Gives literals in quotes the types that a function needs, where DataFusion would take them for text.
    fn adopt_arguments(&self, name: &str, args: &mut [Expr]) -> Result<()> {
        let is_instant = |arg: &Expr| matches!(self.derive_type(arg), Ok(DataType::Timestamp(_, Some(_))));
        let (adopting, model) = match name {
            _ if OF_ONE_TYPE.contains(&name) => return self.adopt_literals(args.iter_mut().collect()),
            "round" if args.len() == 1 => (0..1, DataType::Float64),
            _ if OF_NUMBERS.contains(&name) => (0..args.len(), UNCONSTRAINED),
            "json_object" => return args.iter_mut().try_for_each(|texts| self.flatten_texts(texts)),
            "encode" | "sha224" | "sha256" | "sha384" | "sha512" => (0..1, DataType::Binary),
            "array_length" | "left" | "lpad" | "repeat" | "right" | "rpad" | "trunc" => (1..2, DataType::Int32),
            "split_part" => (2..3, DataType::Int32),
            "age" if args.iter().any(is_instant) => return self.adopt_literals(args.iter_mut().collect()),
            _ => return Ok(()),
        };
        for arg in args.get_mut(adopting).unwrap_or_default() {
            *arg = adopt_type(std::mem::take(arg), &model);
        }
        Ok(())
    }

    /// Reads an array of pairs as one of keys and values in turn.
    fn flatten_texts(&self, texts: &mut Expr) -> Result<()> {
        *texts = adopt_type(std::mem::take(texts), &DataType::new_list(DataType::Utf8, true));
        if find_element(&self.derive_type(texts)?).is_some_and(DataType::is_list) {
            *texts = self.call_function("flatten", vec![std::mem::take(texts)])?;
        }
        Ok(())
    }

    /// Checks that an item of the select list may stand where its alias or its position does.
    pub(super) fn check_placement(&self, value: &Expr, alias: &Ident) -> Result<()> {
        let clause = self.scope.clause;
        let (condition, kind) = if !clause.allows_windows() && has_window_function(value) {
            (Condition::WindowingError, "a window function")
        } else if !clause.allows_aggregates() && has_aggregate(value) {
            (Condition::GroupingError, "an aggregate")
        } else if !clause.allows_set_functions() && clause != Clause::Having && has_set_function(value) {
            return unsupported(format_args!("a function that returns rows in {}", clause.describe()));
        } else {
            return Ok(());
        };
        let message = format_args!("`{}` has {kind}, which is not allowed in {}", alias.value, clause.describe());
        reject(condition, alias.span, message)
    }

    fn reject_unknown_function<T>(&self, call: &Call<'_>) -> Result<T> {
        let name = &call.name;
        if name == VARIADIC {
            return unsupported("VARIADIC in this place");
        }
        if returns_rows(name) || self.context.get_higher_order_meta(name).is_some() {
            return unsupported(format_args!("`{name}` in this place or with these arguments"));
        }
        if is_postgres_function(name) {
            return unsupported(format_args!("PostgreSQL's function `{name}`"));
        }
        let known = [self.context.udf_names(), self.context.udaf_names(), self.context.udwf_names()].concat();
        let near = suggestion(name, &known.iter().map(String::as_str).collect::<Vec<_>>());
        reject(Condition::UndefinedFunction, call.span, format_args!("function `{name}` is not known{near}"))
    }
}

/// The array after VARIADIC, and the arguments before it.
fn split_variadic(args: &[FunctionArg]) -> Option<(&ast::Expr, &[FunctionArg])> {
    let (FunctionArg::Unnamed(FunctionArgExpr::Expr(last)), fixed) = args.split_last()? else { return None };
    let (name, array) = read_plain_call(last)?;
    (name == VARIADIC).then_some((*array.first()?, fixed))
}

/// The elements, in all dimensions, of an array that is written out. `None` for NULL.
fn list_written_elements(array: Expr) -> Result<Option<Vec<Expr>>> {
    let is_array = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) => call.name() == "make_array",
        Expr::Cast(cast) => cast.field.data_type().is_list(),
        _ => false,
    };
    if let Some(text) = find_text(&array) {
        let items = elements(text).map_err(external)?.into_iter();
        return Ok(Some(items.map(|item| lit(ScalarValue::Utf8(item.map(|text| text.to_string())))).collect()));
    }
    match array {
        Expr::Literal(ScalarValue::Null, _) => Ok(None),
        Expr::Cast(Cast { expr, field }) => {
            let element = std::iter::successors(Some(field.data_type()), |list| find_element(list)).last();
            let convert = |item: Expr| cast(item, element.unwrap_or(field.data_type()).clone());
            Ok(list_written_elements(*expr)?.map(|items| items.into_iter().map(convert).collect()))
        }
        Expr::ScalarFunction(call) if call.name() == "make_array" => {
            let mut items = Vec::with_capacity(call.args.len());
            for item in call.args {
                match is_array(&item) {
                    true => items.extend(list_written_elements(item)?.unwrap_or_default()),
                    false => items.push(item),
                }
            }
            Ok(Some(items))
        }
        _ => unsupported("VARIADIC with an array that is not written out"),
    }
}
