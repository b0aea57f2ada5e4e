//! Wraps expressions that allocate without a function into functions, so that their memory is charged too: operators on
//! texts, constants that are expanded to one value per row, and the columns that a lambda uses for each element of a
//! list.

use std::sync::Arc;

use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::{DataType, Field, FieldRef, Schema},
};
use datafusion::{
    common::{Result, internal_err},
    logical_expr::{
        BinaryExpr, ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
        Signature, Volatility, binary::BinaryTypeCoercer,
    },
    physical_expr::{PhysicalExpr, expressions},
};

use super::charged::Charged;
use crate::functions::growth::Growth;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Operation {
    /// A binary operator; `a || b || c` is one call, so that long chains stay flat.
    Binary(Operator),
    /// Returns its argument; a constant is expanded to one value per row.
    WrittenOut,
    /// Returns its argument.
    Whole,
    /// Returns its first argument, a list; the others are the columns that a lambda over its elements uses.
    Captured,
}

impl Operation {
    /// Operators whose results or compiled patterns can be large.
    pub(super) fn of(binary: &BinaryExpr) -> Option<Self> {
        use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch, StringConcat};
        let allocates = match binary.op {
            StringConcat => true,
            // A constant pattern is compiled only once.
            RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch => !matches!(*binary.right, Expr::Literal(..)),
            _ => false,
        };
        allocates.then_some(Self::Binary(binary.op))
    }

    pub(super) fn growth(self) -> Growth {
        match self {
            // One result is kept while the next is built.
            Self::Binary(Operator::StringConcat) => Growth::Arguments(2),
            Self::Whole => Growth::Arguments(1),
            Self::Binary(_) => Growth::PATTERN,
            Self::WrittenOut => Growth::WrittenOut,
            Self::Captured => Growth::CAPTURED,
        }
    }

    pub(super) fn function(self) -> Arc<ScalarUDF> {
        let name = match self {
            Self::Binary(op) => op.to_string(),
            Self::WrittenOut | Self::Whole | Self::Captured => "charged".to_owned(),
        };
        let signature = Signature::variadic_any(Volatility::Immutable);
        Arc::new(ScalarUDF::new_from_impl(OperationFunction { operation: self, name, signature }))
    }

    /// The arguments of this operator over `left` and `right`. If `left` is a call of the same operator, its arguments
    /// are extended.
    pub(super) fn arguments(self, left: Expr, right: Expr) -> Vec<Expr> {
        match left {
            Expr::ScalarFunction(mut call)
                if self == Self::Binary(Operator::StringConcat) && Self::behind(&call.func) == Some(self) =>
            {
                call.args.push(right);
                call.args
            }
            left => vec![left, right],
        }
    }

    pub(super) fn behind(function: &ScalarUDF) -> Option<Self> {
        let function = Charged::plain(function).map_or(function, |plain| plain);
        function.inner().downcast_ref::<OperationFunction>().map(|function| function.operation)
    }

    /// The expression that a call of such a function represents, or its arguments if it is another function.
    pub(super) fn undone(function: &ScalarUDF, args: Vec<Expr>) -> std::result::Result<Expr, Vec<Expr>> {
        let Some(operation) = Self::behind(function) else { return Err(args) };
        let mut args = args.into_iter();
        let Some(first) = args.next() else { return Err(Vec::new()) };
        Ok(match operation {
            Self::Binary(op) => {
                args.fold(first, |left, right| Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))))
            }
            Self::WrittenOut | Self::Whole | Self::Captured => first,
        })
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OperationFunction {
    operation: Operation,
    name: String,
    signature: Signature,
}

impl ScalarUDFImpl for OperationFunction {
    fn name(&self) -> &str {
        &self.name
    }

    /// Columns keep the names that they have without the wrapper.
    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        let names: Vec<String> = args.iter().map(|arg| arg.schema_name().to_string()).collect();
        match (self.operation, names.as_slice()) {
            (_, []) => internal_err!("`{}` has no argument", self.name),
            (Operation::Binary(op), names) => Ok(names.join(&format!(" {op} "))),
            (_, [value, ..]) => Ok(value.clone()),
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let Some((first, rest)) = args.split_first() else {
            return internal_err!("`{}` has no argument", self.name);
        };
        match self.operation {
            Operation::Binary(op) => rest
                .iter()
                .try_fold(first.clone(), |left, right| BinaryTypeCoercer::new(&left, &op, right).get_result_type()),
            Operation::WrittenOut | Operation::Whole | Operation::Captured => Ok(first.clone()),
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        match (self.operation, args.arg_fields) {
            (_, []) => internal_err!("`{}` has no argument", self.name),
            (Operation::Binary(_), fields) => {
                let types: Vec<DataType> = fields.iter().map(|field| field.data_type().clone()).collect();
                let nullable = fields.iter().any(|field| field.is_nullable());
                Ok(Arc::new(Field::new(&self.name, self.return_type(&types)?, nullable)))
            }
            (_, [value, ..]) => Ok(Arc::clone(value)),
        }
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match self.operation {
            Operation::Binary(op) => {
                let rows = args.number_rows;
                let mut sides = args.args.into_iter();
                let Some(first) = sides.next() else { return internal_err!("`{}` has no argument", self.name) };
                sides.try_fold(first, |left, right| binary(op, [left, right], rows))
            }
            Operation::WrittenOut => Ok(ColumnarValue::Array(args.args.remove(0).into_array(args.number_rows)?)),
            Operation::Whole | Operation::Captured => Ok(args.args.remove(0)),
        }
    }
}

/// Computed by DataFusion's own operator.
fn binary(op: Operator, values: [ColumnarValue; 2], rows: usize) -> Result<ColumnarValue> {
    let (mut fields, mut columns) = (Vec::new(), Vec::new());
    let [left, right] = values.map(|value| -> Arc<dyn PhysicalExpr> {
        match value {
            ColumnarValue::Scalar(value) => Arc::new(expressions::Literal::new(value)),
            ColumnarValue::Array(array) => {
                fields.push(Field::new("side", array.data_type().clone(), true));
                columns.push(array);
                Arc::new(expressions::Column::new("side", columns.len() - 1))
            }
        }
    });
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    let batch = RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?;
    expressions::BinaryExpr::new(left, op, right).evaluate(&batch)
}
