//! Type resolution: by which rules several expressions are compared, and the type of a choice between them.

use std::{fmt::Display, sync::Arc};

use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, DFSchema, DFSchemaRef, Result},
    logical_expr::{Expr, ExprSchemable, cast},
};

use super::{
    functions::{INTERVAL, Operation, find_element},
    keys::TypeValues,
    meanings::{Meaning, Operand, find_text},
    padding::trim_compared,
    texts::unite_texts,
};
use crate::{
    catalog::logical_type::{LogicalType, Method, Relation, Rules, TypeOperations},
    columns::ColumnIndex,
};

/// The columns that expressions can name.
pub(super) struct Scope<'a> {
    pub(super) schema: DFSchemaRef,
    pub(super) index: ColumnIndex,
    /// By position in `schema`.
    pub(super) meanings: Vec<Meaning>,
    /// That of the query around a sub-query.
    pub(super) outer: Option<&'a Scope<'a>>,
    /// The name of a recursive query whose columns these are.
    pub(super) work_table: Option<&'a str>,
}

impl<'a> Scope<'a> {
    pub(super) fn new(schema: &DFSchemaRef, meanings: &[Meaning], outer: Option<&'a Scope<'a>>) -> Self {
        let meanings = meanings.iter().map(Meaning::to_column).collect();
        Self { schema: Arc::clone(schema), index: ColumnIndex::new(schema), meanings, outer, work_table: None }
    }

    pub(super) fn find_column(&self, column: &Column) -> Option<Meaning> {
        self.meanings.get(self.index.find(column)?).cloned()
    }

    /// This scope and those around it.
    pub(super) fn walk_outward(&self) -> impl Iterator<Item = &Scope<'a>> {
        std::iter::successors(Some(self), |scope| scope.outer)
    }
}

/// The meaning of an expression that is about to be compared. Intervals are looked for only here, since deriving the
/// Arrow type of every expression would be expensive.
pub(super) fn complete_meaning(expr: &Expr, meaning: &Meaning, schema: &DFSchema) -> Meaning {
    let is_interval = |found: DataType| matches!(find_element(&found).unwrap_or(&found), DataType::Interval(_));
    match meaning {
        Meaning::Plain if expr.get_type(schema).is_ok_and(is_interval) => {
            Meaning::Typed(Arc::new(LogicalType::new("interval", Rules::Interval)))
        }
        known => known.clone(),
    }
}

/// The type by whose rules the operands are compared, with literals read as its values. `None` if Arrow's rules apply.
pub(super) fn resolve_operands(
    operands: &mut [Operand<'_>],
    relation: Relation,
    operation: &dyn Display,
    schema: &DFSchema,
) -> Result<Option<Arc<LogicalType>>> {
    let found =
        operands.iter().find_map(|(expr, meaning)| complete_meaning(expr, meaning, schema).logical_type().cloned());
    let Some(of) = found else {
        trim_compared(operands, schema);
        return Ok(None);
    };
    if of.rules == Rules::Interval {
        return Ok(read_intervals(operands, schema).then_some(of));
    }
    let is_citext = matches!(of.rules, Rules::CaseInsensitive { .. });
    let foreign = operands.iter().find(|(expr, meaning)| match meaning {
        Meaning::Typed(other) => !of.is_compatible(other),
        // `ARRAY['a']` is a `text[]`, which decides against `citext`.
        Meaning::Untyped => is_citext && matches!(&**expr, Expr::ScalarFunction(call) if call.name() == "make_array"),
        Meaning::Plain | Meaning::Padded | Meaning::Varying | Meaning::Bits | Meaning::Json => true,
    });
    if let Some((foreign, _)) = foreign {
        let foreign_type = foreign.get_type(schema).unwrap_or(DataType::Null);
        let mut types = operands.iter().filter_map(|(_, meaning)| meaning.logical_type());
        return match types.find(|of| !compares_with_others(of, relation, &foreign_type)) {
            Some(of) => Err(of.refuse_operation(format_args!("{operation} with a value of another type"))),
            None => Ok(None),
        };
    }
    for (expr, _) in operands.iter_mut().filter(|(_, meaning)| matches!(meaning, Meaning::Untyped)) {
        if of.rules == Rules::MySqlJson {
            return Err(of.refuse_operation(format_args!("{operation} with a text")));
        }
        read_untyped(&of, expr)?;
    }
    Ok(Some(of))
}

/// Whether the text of a value may stand for it beside a number or a plain text, such as a key from another source.
fn compares_with_others(of: &LogicalType, relation: Relation, other: &DataType) -> bool {
    let is_number = other.is_numeric();
    match of.rules {
        Rules::Ambiguous(_) if other.is_temporal() => false,
        Rules::Jsonb | Rules::MySqlJson => is_number,
        _ if is_number => false,
        Rules::CaseInsensitive { .. } => true,
        Rules::Network { .. } => relation == Relation::Equality,
        _ => of.find_method(relation) == Some(Method::Text),
    }
}

/// Casts texts beside an interval. False if an operand has another type, which DataFusion reports.
fn read_intervals(operands: &mut [Operand<'_>], schema: &DFSchema) -> bool {
    operands.iter_mut().all(|(expr, meaning)| {
        let Ok(found) = expr.get_type(schema) else { return meaning.logical_type().is_some() };
        let element = find_element(&found);
        match element.unwrap_or(&found) {
            text if text.is_string() => {
                let to = if element.is_some() { DataType::new_list(INTERVAL, true) } else { INTERVAL };
                **expr = cast(std::mem::take(*expr), to);
                true
            }
            other => matches!(other, DataType::Interval(_) | DataType::Duration(_) | DataType::Null),
        }
    })
}

/// Reads a literal or a placeholder as a value of the type.
pub(super) fn read_untyped(of: &Arc<LogicalType>, expr: &mut Expr) -> Result<()> {
    match expr {
        _ if of.decays_to_text() => {}
        // This is how DataFusion plans `x > ANY (list)`.
        Expr::ScalarFunction(call) if matches!(call.name(), "array_min" | "array_max") => {
            let has_keys = needs_keys(of, Relation::Order, &"ANY or ALL")?;
            call.args.iter_mut().for_each(|list| Operation::Read.wrap(of, list));
            if has_keys {
                call.args.iter_mut().for_each(|list| Operation::Decorate.wrap(of, list));
                Operation::Undecorate.wrap(of, expr);
            }
        }
        // An unknown label fails only when the statement runs: by then, one that was just added has been noticed.
        _ if is_invalid(of, expr) && !matches!(of.rules, Rules::Enum(_)) => return Err(of.reject_text()),
        _ => Operation::Read.wrap(of, expr),
    }
    Ok(())
}

fn is_invalid(of: &LogicalType, expr: &Expr) -> bool {
    find_text(expr).is_some_and(|text| of.read_text(text).is_none())
}

/// Whether sort keys must stand for the values. GL1005 if neither they nor the texts can.
pub(super) fn needs_keys(of: &LogicalType, relation: Relation, operation: &dyn Display) -> Result<bool> {
    Ok(of.find_method(relation).ok_or_else(|| of.refuse_operation(operation))? == Method::SortKey)
}

/// Replaces resolved operands with what Arrow has to compare.
pub(super) fn insert_keys(
    of: &Arc<LogicalType>,
    operands: &mut [Operand<'_>],
    relation: Relation,
    operation: &dyn Display,
) -> Result<()> {
    // Only the source can read a literal of an opaque type.
    if matches!(of.rules, Rules::Opaque { .. })
        && operands.iter().any(|(_, meaning)| matches!(meaning, Meaning::Untyped))
    {
        return Err(of.refuse_operation(operation));
    }
    if needs_keys(of, relation, operation)? {
        operands.iter_mut().for_each(|(expr, _)| Operation::SortKey.wrap(of, expr));
    }
    Ok(())
}

/// Makes Arrow compare the operands as their source does.
pub(super) fn make_comparable(
    operands: &mut [Operand<'_>],
    relation: Relation,
    operation: &dyn Display,
    schema: &DFSchema,
) -> Result<()> {
    match resolve_operands(operands, relation, operation, schema)? {
        Some(of) => insert_keys(&of, operands, relation, operation),
        None => Ok(()),
    }
}

/// The same for a key of PARTITION BY or DISTINCT ON. Rows are sorted by it, so it must be the key of ORDER BY.
pub(super) fn make_partition_key(operand: Operand<'_>, operation: &dyn Display, schema: &DFSchema) -> Result<()> {
    let has_order = operand.1.logical_type().is_none_or(|of| of.find_method(Relation::Sort).is_some());
    make_comparable(&mut [operand], if has_order { Relation::Sort } else { Relation::Equality }, operation, schema)
}

/// The meaning of a choice between the operands, as in CASE or UNION. Beside a text, a value is a text.
pub(super) fn unite_operands(operands: &mut [Operand<'_>]) -> Result<Meaning> {
    let Some(of) = operands.iter().find_map(|(_, meaning)| meaning.logical_type().cloned()) else {
        return Ok(unite_texts(operands));
    };
    let agree = operands.iter().all(|(expr, meaning)| match meaning {
        Meaning::Typed(other) => of.is_compatible(other),
        Meaning::Untyped => !is_invalid(&of, expr),
        Meaning::Plain | Meaning::Padded | Meaning::Varying | Meaning::Bits | Meaning::Json => false,
    });
    if !agree || of.decays_to_text() || of.rules == Rules::Interval {
        return Ok(Meaning::Plain);
    }
    for (expr, _) in operands.iter_mut().filter(|(_, meaning)| matches!(meaning, Meaning::Untyped)) {
        if !matches!(&**expr, Expr::Literal(value, _) if value.is_null()) {
            read_untyped(&of, expr)?;
        }
    }
    Ok(Meaning::Typed(of))
}
