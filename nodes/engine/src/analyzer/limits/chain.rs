//! The function that stands for a long chain of operators. `a + b - c` is computed from the left, step by step, each
//! step exactly as the single operator is: types, overflow and rounding are the same.

use std::{
    collections::{HashMap, hash_map::Entry},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::{DataType, Field, Schema},
};
use datafusion::{
    common::{DFSchema, Result, ScalarValue, exec_err, plan_err},
    execution::context::ExecutionProps,
    logical_expr::{
        ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
        binary_expr, expr_fn::col, physical_planning_context::PhysicalPlanningContext, simplify::SimplifyContext,
    },
    optimizer::simplify_expressions::ExprSimplifier,
    physical_expr::{PhysicalExpr, create_physical_expr},
};
use parking_lot::Mutex;

use crate::{
    analyzer::{self, keep_exact},
    functions::CHAIN_PREFIX,
    sql::limits::chain::KEPT,
};

/// Longest text of a chain that is shown in full.
const NAME_BYTES_MAX: usize = 256;

const OPERATORS: [(&str, Operator); 13] = [
    ("AND", Operator::And),
    ("OR", Operator::Or),
    ("+", Operator::Plus),
    ("-", Operator::Minus),
    ("*", Operator::Multiply),
    ("/", Operator::Divide),
    ("%", Operator::Modulo),
    ("||", Operator::StringConcat),
    ("&", Operator::BitwiseAnd),
    ("|", Operator::BitwiseOr),
    ("#", Operator::BitwiseXor),
    ("<<", Operator::BitwiseShiftLeft),
    (">>", Operator::BitwiseShiftRight),
];

/// The function with this name, if it is one of these.
pub(crate) fn chain(name: &str) -> Option<Arc<ScalarUDF>> {
    let operators = name.strip_prefix(CHAIN_PREFIX)?.split(' ');
    let operator = |text: &str| OPERATORS.iter().find(|(known, _)| *known == text).map(|(_, operator)| *operator);
    let operators = operators.map(operator).collect::<Option<Vec<Operator>>>()?;
    let signature = Signature::variadic_any(Volatility::Immutable);
    let chain = Chain { name: name.to_owned(), operators, signature, last: LastType::default() };
    Some(Arc::new(ScalarUDF::new_from_impl(chain)))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Chain {
    name: String,
    operators: Vec<Operator>,
    signature: Signature,
    last: LastType,
}

/// Caches the last operand types and the result type for them: the planner asks for the type of each call again at
/// every enclosing call. The cache does not count in comparisons.
#[derive(Debug, Default)]
struct LastType(Mutex<Option<(Vec<DataType>, DataType)>>);

impl PartialEq for LastType {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LastType {}

impl Hash for LastType {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Chain {
    fn type_of(&self, operands: &[DataType]) -> Result<DataType> {
        let Some((first, rest)) = operands.split_first() else { return plan_err!("a chain has no operands") };
        if rest.len() != self.operators.len() {
            return plan_err!("a chain does not have one operand more than operators");
        }
        let (mut value, mut steps) = (first.clone(), Steps::default());
        for (operator, operand) in self.operators.iter().zip(rest) {
            let lists = matches!(operand, DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(..));
            if lists && *operator == Operator::StringConcat {
                return plan_err!("more than {KEPT} arrays joined by || are not supported: use make_array or flatten");
            }
            value = steps.result(*operator, value, operand.clone())?;
        }
        Ok(value)
    }

    /// `a + b - c`, or its beginning and a hash of the whole if it is long. This becomes a column name.
    fn written(&self, operands: impl Iterator<Item = String>) -> String {
        let mut text = String::new();
        for (at, operand) in operands.enumerate() {
            if let Some(operator) = at.checked_sub(1).and_then(|at| self.operators.get(at)) {
                text.push_str(&format!(" {operator} "));
            }
            text.push_str(&operand);
        }
        if text.len() <= NAME_BYTES_MAX {
            return text;
        }
        let mut digest = DefaultHasher::new();
        text.hash(&mut digest);
        let begin: String = text.chars().take(NAME_BYTES_MAX / 4).collect();
        format!("{begin}... [{:016x}]", digest.finish())
    }
}

impl ScalarUDFImpl for Chain {
    fn name(&self) -> &str {
        &self.name
    }

    fn display_name(&self, args: &[Expr]) -> Result<String> {
        Ok(self.written(args.iter().map(ToString::to_string)))
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(self.written(args.iter().map(|arg| arg.schema_name().to_string())))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, operands: &[DataType]) -> Result<DataType> {
        let mut last = self.last.0.lock();
        if let Some((known, value)) = &*last
            && known == operands
        {
            return Ok(value.clone());
        }
        let value = self.type_of(operands)?;
        *last = Some((operands.to_vec(), value.clone()));
        Ok(value)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let rows = if constant { 1 } else { args.number_rows };
        let mut operands = args.args.into_iter();
        let Some(first) = operands.next() else { return exec_err!("a chain has no operands") };
        let mut value = first.into_array(rows)?;
        let mut steps = Steps::default();
        for (operator, operand) in self.operators.iter().zip(operands) {
            value = steps.take(*operator, value, operand.into_array(rows)?)?;
        }
        if constant {
            return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&value, 0)?));
        }
        Ok(ColumnarValue::Array(value))
    }
}

/// An operator over the two columns of a schema.
type Step = (Arc<dyn PhysicalExpr>, Arc<Schema>);

/// Operators as DataFusion plans them, each planned once per pair of types.
#[derive(Default)]
pub(crate) struct Steps {
    planned: HashMap<(Operator, DataType, DataType), Step>,
}

impl Steps {
    fn step(&mut self, key: (Operator, DataType, DataType)) -> Result<&Step> {
        match self.planned.entry(key) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(place) => {
                let planned = planned(place.key())?;
                Ok(place.insert(planned))
            }
        }
    }

    fn result(&mut self, operator: Operator, left: DataType, right: DataType) -> Result<DataType> {
        let (step, schema) = self.step((operator, left, right))?;
        step.data_type(schema)
    }

    fn take(&mut self, operator: Operator, left: ArrayRef, right: ArrayRef) -> Result<ArrayRef> {
        let rows = left.len();
        let (step, schema) = self.step((operator, left.data_type().clone(), right.data_type().clone()))?;
        let operands = RecordBatch::try_new(Arc::clone(schema), vec![left, right])?;
        step.evaluate(&operands)?.into_array(rows)
    }
}

fn planned(key: &(Operator, DataType, DataType)) -> Result<Step> {
    let (operator, left, right) = key;
    let schema = Schema::new(vec![Field::new("a", left.clone(), true), Field::new("b", right.clone(), true)]);
    let named = DFSchema::try_from(schema.clone())?;
    let expr = keep_exact(binary_expr(col("a"), *operator, col("b")), &named)?;
    let expr = ExprSimplifier::new(SimplifyContext::default()).coerce(expr, &named)?;
    let expr = analyzer::checked(expr, &named)?;
    let physical = create_physical_expr(&expr, &named, &ExecutionProps::new(), &PhysicalPlanningContext::default())?;
    Ok((physical, Arc::new(schema)))
}
