//! Converts conditions on columns of logical types. The source reads a literal as a value of the column's type, so it
//! gets only those for which that means the same as the condition in the plan.

use datafusion::{common::ScalarValue, logical_expr::Expr};
use greylag_protocol::schema::Dialect;

use super::{BaseColumn, Operand, Pushable, Scope, condition::comparison_op, operand};
use crate::{
    analyzer::logical_types::{TypeValues, unwrap_comparison},
    catalog::logical_type::{Rules, TypeOperations},
    pushdown::{
        capability::Kind,
        dialects::{literal, text_of},
        find_capabilities,
        ir::{BinaryOp, Scalar},
    },
};

/// The schema whose operators are always in the search path.
const BUILT_IN: &str = "pg_catalog";

/// A column that is compared with one literal, or with several for `=` and `<>`.
struct Comparison<'a> {
    column: &'a BaseColumn,
    op: BinaryOp,
    texts: Vec<&'a str>,
}

pub(super) fn convert_condition(scope: Scope<'_>, expr: &Expr) -> Option<Pushable> {
    let Some((meant, plain)) = unwrap_comparison(expr) else {
        return Comparison::parse(scope, expr)?.compare_texts(scope.dialect);
    };
    let comparison = Comparison::parse(scope, &plain)?;
    let of = comparison.column.logical_type.as_ref().filter(|of| of.is_compatible(meant))?;
    // The source would order the texts in these by its collation.
    let is_collated = matches!(of.rules, Rules::CaseInsensitive { .. } | Rules::Jsonb);
    let schema = of.operator_schema.as_ref().filter(|_| comparison.is_equality() || !is_collated)?;
    comparison.write_condition(schema).map(Pushable::exact)
}

impl<'a> Comparison<'a> {
    fn parse(scope: Scope<'a>, expr: &'a Expr) -> Option<Self> {
        let (value, op, constants) = match expr {
            Expr::BinaryExpr(binary) => match (comparison_op(binary.op)?, &*binary.left, &*binary.right) {
                (op, constant @ Expr::Literal(..), value) => (value, op.mirrored(), std::slice::from_ref(constant)),
                (op, value, constant) => (value, op, std::slice::from_ref(constant)),
            },
            Expr::InList(list) if list.list.len() <= scope.values_max => {
                (&*list.expr, if list.negated { BinaryOp::NotEq } else { BinaryOp::Eq }, &list.list[..])
            }
            _ => return None,
        };
        let Operand::Column(column @ BaseColumn { logical_type: Some(_), .. }) = operand(scope, value)? else {
            return None;
        };
        let is_sendable = |value: &&ScalarValue| column.traits.holds(value) && literal(scope.dialect, value).is_some();
        let texts = constants.iter().map(|constant| text_of(constant.as_literal().filter(is_sendable)?));
        Some(Self { column, op, texts: texts.collect::<Option<_>>()? })
    }

    fn is_equality(&self) -> bool {
        matches!(self.op, BinaryOp::Eq | BinaryOp::NotEq)
    }

    /// A comparison of texts, for a type whose values each have one text. Join keys and row filters are of this kind.
    fn compare_texts(mut self, dialect: Dialect) -> Option<Pushable> {
        let of = self.column.logical_type.as_ref()?;
        let agrees = match of.rules {
            Rules::Uuid => self.column.traits.kind != Kind::Other,
            Rules::Enum(_) => self.is_equality() && of.operator_schema.is_some(),
            Rules::MariaDbUuid => self.op == BinaryOp::Eq,
            _ => false,
        };
        if !agrees {
            return None;
        }
        // No value has another text, and the source would fail on it or read it in its own way.
        self.texts.retain(|text| of.read_text(text).as_deref() == Some(text));
        let condition = self.write_condition(BUILT_IN)?;
        // A condition that may be NULL cannot be negated.
        Some(if !find_capabilities(dialect).reads_every_label() {
            Pushable { loose: condition, exact: None }
        } else {
            Pushable::exact(condition)
        })
    }

    fn write_condition(&self, schema: &str) -> Option<Scalar> {
        let (op, column) = (self.op, || Box::new(self.column.scalar.clone()));
        let mut literals = self.texts.iter().map(|text| Scalar::Literal((*text).into()));
        if schema != BUILT_IN {
            let compare =
                |right| Scalar::Operator { schema: schema.to_owned(), op, left: column(), right: Box::new(right) };
            return Scalar::any(literals.map(compare).collect());
        }
        Some(match literals.len() {
            0 | 1 => Scalar::binary(op, *column(), literals.next()?),
            _ => Scalar::InList { needle: column(), list: literals.collect(), negated: op == BinaryOp::NotEq },
        })
    }
}
