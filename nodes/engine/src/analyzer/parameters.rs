//! Placeholders: their numbers and types, and how one row of values is bound to them.

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::{DataType, Field, FieldRef, Schema, SchemaRef},
};
use datafusion::{
    common::{
        ParamValues, Result as DataFusionResult, ScalarValue,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Expr, LogicalPlan, expr::Placeholder, lit},
};
use greylag_protocol::{
    MeshError, Result,
    infinity::Infinity,
    postgres::UNKNOWN_OID,
    statement::OPERAND_MARK,
    text::{list::elements, text_at, zone::Zone},
};

use super::{
    declared_types::{find_declared_oid, find_text_type},
    infinity::{find_infinity, make_value},
    parameter_types::{infer_types, list_uses},
    semantics::{dates::choose_text_type, time_zone::is_instant},
};
use crate::{
    error::{external, mesh_error},
    functions::{
        nesting::find_element_type,
        read_bytes, readable,
        time_casts::{is_moment, read_elements, read_moment},
    },
    trees::{rewrite_keeping_names, rewriter},
};

/// Most placeholders in one statement.
const PARAMETERS_MAX: usize = 4096;

/// The placeholders of a plan, starting with `$1`. Without a type in the statement, a placeholder is text.
#[derive(Debug, Clone)]
pub(crate) struct Parameters {
    /// The type of each placeholder's first use that has one.
    types: Vec<Option<DataType>>,
    /// Whether a placeholder has another type in another place, as in `int_column = $1 OR bigint_column = $1`.
    has_mixed_uses: bool,
    /// Whether the binder has put a value into the plan.
    has_constants: bool,
    /// The placeholders that the statement computes with.
    operands: BTreeMap<String, Operand>,
}

/// Where a placeholder stands that the statement computes with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Operand {
    OnlyBesideIntegers,
    /// Each use takes an array.
    AsArray,
    /// `||` joins it with an array of this type. It is an array too, or one more element.
    JoinedWithArray(FieldRef),
    Elsewhere,
}

/// The placeholders that keep the types of their values, by their names.
pub(crate) type OwnTypes = BTreeMap<String, FieldRef>;

/// Finds the values whose types the binder has to know. `expected` is missing if it has failed without them.
pub(crate) fn find_own_types(values: &RecordBatch, expected: Option<&Parameters>) -> OwnTypes {
    let mut own_types = OwnTypes::new();
    for (number, (field, value)) in (1..).zip(values.schema_ref().fields().iter().zip(values.columns())) {
        let name = format!("${number}");
        let operand = expected.map_or(Some(&Operand::Elsewhere), |known| known.operands.get(&name));
        if let Some(own) = operand.and_then(|operand| find_own_type(field, value, operand)) {
            own_types.insert(name, Arc::clone(own));
        }
    }
    own_types
}

/// Texts, and integers beside integers, have no type of their own. They are read as what the statement expects.
fn find_own_type<'a>(field: &'a FieldRef, value: &ArrayRef, operand: &'a Operand) -> Option<&'a FieldRef> {
    let keeps_type = match (field.data_type(), operand) {
        _ if find_text_type(field).is_some() => true,
        (_, Operand::JoinedWithArray(array)) if find_declared_oid(field) == Some(UNKNOWN_OID) => {
            let is_null = value.null_count() == value.len();
            let is_array = is_null || text_at(value, 0).is_some_and(|text| elements(text).is_ok());
            return is_array.then_some(array);
        }
        (DataType::List(item), Operand::AsArray) => !item.data_type().is_string() && !item.data_type().is_null(),
        (DataType::List(_) | DataType::Boolean, _) => true,
        (own, _) if own.is_integer() => *operand != Operand::OnlyBesideIntegers,
        (own, _) => own.is_numeric() || own.is_temporal() || own.is_binary(),
    };
    keeps_type.then_some(field)
}

impl Operand {
    /// Adds what the types of all its uses tell.
    fn refine(&self, types: &[DataType]) -> Self {
        match self {
            Self::Elsewhere if types.iter().all(DataType::is_integer) => Self::OnlyBesideIntegers,
            Self::Elsewhere if types.iter().all(DataType::is_list) => Self::AsArray,
            known => known.clone(),
        }
    }
}

impl Parameters {
    /// Returns GL1007 for names that are not numbers, or numbers that are too large.
    pub(crate) fn of(
        plan: &LogicalPlan,
        operands: &BTreeMap<String, Operand>,
        constants: &BTreeMap<String, DataType>,
    ) -> Result<Self> {
        let mut numbered = BTreeMap::new();
        let mut uses = list_uses(plan).map_err(mesh_error)?;
        for (name, expected) in constants {
            uses.entry(name.clone()).or_insert_with(|| vec![expected.clone()]);
        }
        let operands = uses.iter().filter_map(|(name, types)| Some((name.clone(), operands.get(name)?.refine(types))));
        let operands = operands.collect();
        for types in uses.values_mut() {
            types.retain(|known| !known.is_null());
        }
        let has_mixed_uses = uses.values().any(|types| types.len() > 1);
        let mut inferred =
            if uses.values().any(Vec::is_empty) { infer_types(plan).map_err(mesh_error)? } else { BTreeMap::new() };
        for (name, types) in uses {
            let data_type = types.into_iter().next().or_else(|| inferred.remove(&name));
            match read_number(&name) {
                Some(number @ 1..=PARAMETERS_MAX) => drop(numbered.insert(number, data_type)),
                _ => {
                    return Err(MeshError::invalid_parameters(format!(
                        "placeholder `{name}` is not `?` or one of `$1` to `${PARAMETERS_MAX}`"
                    )));
                }
            }
        }
        let count = numbered.last_key_value().map_or(0, |(last, _)| *last);
        Ok(Self {
            types: (1..=count).map(|number| numbered.remove(&number).flatten()).collect(),
            has_mixed_uses,
            has_constants: !constants.is_empty(),
            operands,
        })
    }

    /// Whether one plan can take other values of the same types.
    pub(crate) fn are_exchangeable(&self) -> bool {
        !self.has_mixed_uses && !self.has_constants
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.types.is_empty()
    }

    /// In the order of their numbers; `None` for one whose type the statement does not tell.
    pub(crate) fn types(&self) -> &[Option<DataType>] {
        &self.types
    }

    /// One field for each placeholder.
    pub(crate) fn schema(&self) -> SchemaRef {
        let fields = self.types.iter().enumerate().map(|(at, data_type)| {
            let data_type = match data_type {
                None | Some(DataType::Null) => DataType::Utf8,
                Some(known) => known.clone(),
            };
            let mut field = Field::new(format!("${}", at + 1), data_type, true);
            if self.operands.contains_key(field.name()) {
                field.metadata_mut().insert(OPERAND_MARK.into(), true.to_string());
            }
            field
        });
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// Replaces the placeholders in a plan with the values of the batch's single row. Returns GL1007 if they do not
    /// fit.
    pub(crate) fn bind(&self, plan: LogicalPlan, values: &RecordBatch, zone: Option<Zone>) -> Result<LogicalPlan> {
        if values.num_columns() != self.types.len() || values.num_rows() != 1 {
            return Err(MeshError::invalid_parameters(format!(
                "the statement has {} placeholders, but {} rows of {} values were given",
                self.types.len(),
                values.num_rows(),
                values.num_columns()
            )));
        }
        let zone = zone.unwrap_or(Zone::UTC);
        let plan = if self.has_mixed_uses { bind_typed_uses(plan, values, zone).map_err(mesh_error)? } else { plan };
        let bound =
            self.types.iter().enumerate().map(|(at, desired)| convert_value(values, at, desired.as_ref(), zone));
        plan.with_param_values(ParamValues::from(bound.collect::<Result<Vec<_>>>()?)).map_err(mesh_error)
    }
}

pub(crate) fn read_number(placeholder: &str) -> Option<usize> {
    placeholder.strip_prefix('$')?.parse().ok()
}

/// Gives each use of a placeholder its value in the type of that use.
fn bind_typed_uses(plan: LogicalPlan, values: &RecordBatch, zone: Zone) -> DataFusionResult<LogicalPlan> {
    let mut bind = |expr: Expr| {
        let Expr::Placeholder(Placeholder { id, field: Some(field) }) = &expr else { return Ok(Transformed::no(expr)) };
        let Some(number) = read_number(id) else { return Ok(Transformed::no(expr)) };
        let value = convert_value(values, number - 1, Some(field.data_type()), zone).map_err(external)?;
        Ok(Transformed::yes(lit(value)))
    };
    let bound = plan.transform_up_with_subqueries(|node| {
        rewrite_keeping_names(node, &mut |expr| expr.transform_up(rewriter(&mut bind)))
    })?;
    Ok(bound.data)
}

fn convert_value(values: &RecordBatch, at: usize, desired: Option<&DataType>, zone: Zone) -> Result<ScalarValue> {
    let value = ScalarValue::try_from_array(values.column(at), 0).map_err(mesh_error)?;
    let Some(desired) = desired.filter(|known| !known.is_null()) else { return Ok(value) };
    taken_as(value, desired, zone).ok_or_else(|| {
        MeshError::invalid_parameters(format!("the value for `${}` cannot be converted to {desired}", at + 1))
    })
}

/// Converts a value to the type that the statement expects. A value that this would change stays as it is, so that `k =
/// ?` with 1.5 matches no integer. Text is parsed, as a literal would be.
fn taken_as(value: ScalarValue, desired: &DataType, zone: Zone) -> Option<ScalarValue> {
    if value.is_null() {
        return ScalarValue::try_from(desired).ok();
    }
    let infinity = value.try_as_str().flatten().and_then(Infinity::parse).or_else(|| find_infinity(&value));
    if let Some(infinite) =
        infinity.filter(|_| desired.is_temporal()).and_then(|infinity| make_value(infinity, desired))
    {
        return Some(infinite);
    }
    let is_text = value.data_type().is_string();
    let value = match (value.try_as_str().flatten(), desired) {
        (Some(text), _) if is_moment(desired) => {
            let to = choose_text_type(&value, desired);
            return read_moment(text, &to, zone).or_else(|| value.cast_to(&to).ok());
        }
        (Some(text), list) if list.is_list() => return taken_as_list(read_list(text)?, list, zone),
        (None, DataType::List(item)) if is_moment(item.data_type()) => return taken_as_list(value, desired, zone),
        (None, DataType::List(_)) if find_element_type(&value.data_type()).is_string() => {
            return taken_as_list(value, desired, zone);
        }
        (Some(text), DataType::Binary) => return read_bytes(text).map(|bytes| ScalarValue::Binary(Some(bytes))),
        (Some(text), _) => readable(text, desired).map_or(value, Into::into),
        // The plan's casts apply the session's zone.
        (None, _) if is_instant(&value.data_type()) != is_instant(desired) && desired.is_temporal() => {
            return Some(value);
        }
        _ => value,
    };
    let desired = &if is_text { choose_text_type(&value, desired) } else { desired.clone() };
    let taken = value.cast_to(desired).ok().filter(|taken| !taken.is_null());
    let same = |taken: &ScalarValue| taken.cast_to(&value.data_type()).is_ok_and(|back| back == value);
    match taken {
        Some(taken) if is_text || same(&taken) => Some(taken),
        _ if is_text || desired.is_string() => None,
        _ => Some(value),
    }
}

/// Converts dates and times one by one, because Arrow's cast knows no session's zone.
fn taken_as_list(value: ScalarValue, desired: &DataType, zone: Zone) -> Option<ScalarValue> {
    let (ScalarValue::List(list), DataType::List(item)) = (&value, desired) else { return value.cast_to(desired).ok() };
    match list.value_type() {
        _ if !is_moment(item.data_type()) => value.cast_to(desired).ok(),
        text if text.is_string() => {
            ScalarValue::try_from_array(&read_elements(&value.to_array().ok()?, desired, zone).ok()?, 0).ok()
        }
        // The plan's casts apply the session's zone.
        _ => Some(value),
    }
}

pub(crate) fn missing(count: usize) -> MeshError {
    MeshError::invalid_parameters(format!("the statement has {count} placeholders, but no values were given"))
}

fn read_list(text: &str) -> Option<ScalarValue> {
    let texts: Vec<ScalarValue> = elements(text).ok()?.into_iter().map(ScalarValue::Utf8).collect();
    Some(ScalarValue::List(ScalarValue::new_list_nullable(&texts, &DataType::Utf8)))
}
