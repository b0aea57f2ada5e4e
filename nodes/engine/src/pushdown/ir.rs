//! The parts of a `SELECT` that can be sent to one source: a small tree that the push-down rule builds from checked
//! parts and `dialects` turns into SQL. It is independent of dialects and DataFusion plans.
//!
//! INVARIANT: the code that builds a node here has checked (in `capability` and `convert`) that the target source
//! returns exactly DataFusion's result for it, or, in a loose filter, at least every row of it.

use datafusion::{arrow::datatypes::DataType, common::ScalarValue};
use serde::{Deserialize, Serialize};

/// One `SELECT`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Select {
    pub(crate) from: TableRef,
    pub(crate) joins: Vec<JoinItem>,
    /// All must be true.
    pub(crate) filters: Vec<Scalar>,
    /// `Some` for an aggregate; empty for a single group over all rows.
    pub(crate) group: Option<Vec<Scalar>>,
    /// Conditions on groups; all must be true.
    pub(crate) having: Vec<Scalar>,
    pub(crate) order: Vec<OrderKey>,
    pub(crate) limit: Option<u64>,
    /// May be empty if only the number of rows matters.
    pub(crate) columns: Vec<OutputColumn>,
}

/// A table in FROM. Its id is unique within the whole plan.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TableRef {
    pub(crate) id: u32,
    pub(crate) schema: String,
    pub(crate) name: String,
    /// What the rows are computed with, instead of a table that has a name.
    pub(crate) derived: Option<Box<Select>>,
    /// For MySQL only.
    pub(crate) dates: Vec<DateColumn>,
}

/// A `DATE`, `DATETIME` or `TIMESTAMP` column of MySQL, which is not compared as it is read: see
/// `dialects::mysql_dates`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct DateColumn {
    pub(crate) name: String,
    /// Whether it is a `TIMESTAMP`.
    pub(crate) is_instant: bool,
    /// Whether an index begins with it.
    pub(crate) is_indexed: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct JoinItem {
    pub(crate) kind: JoinKind,
    pub(crate) table: TableRef,
    /// All must be true.
    pub(crate) on: Vec<Scalar>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JoinKind {
    Inner,
    Left,
    /// Rows of the left side that have a match. For DataFusion only.
    Semi,
    /// Rows of the left side that have none. For DataFusion only.
    Anti,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct OutputColumn {
    pub(crate) scalar: Scalar,
    /// Unique within the `SELECT`.
    pub(crate) name: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct OrderKey {
    pub(crate) scalar: Scalar,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

/// A value or a condition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Scalar {
    Column {
        table: u32,
        name: String,
    },
    Literal(#[serde(with = "crate::portable")] ScalarValue),
    /// The place of the first row of a page, to compare with `ctid`. For PostgreSQL only.
    Page(u64),
    Binary {
        op: BinaryOp,
        left: Box<Scalar>,
        right: Box<Scalar>,
    },
    /// An operator of an extension, whatever the account's search path is. For PostgreSQL only.
    Operator {
        schema: String,
        op: BinaryOp,
        left: Box<Scalar>,
        right: Box<Scalar>,
    },
    /// Has at least one element.
    And(Vec<Scalar>),
    /// Has at least one element.
    Or(Vec<Scalar>),
    Not(Box<Scalar>),
    Is {
        scalar: Box<Scalar>,
        test: IsTest,
    },
    InList {
        needle: Box<Scalar>,
        list: Vec<Scalar>,
        negated: bool,
    },
    InSelect {
        needle: Box<Scalar>,
        select: Box<Select>,
        negated: bool,
    },
    /// The only value of a `SELECT`, or NULL if that has no rows.
    Select(Box<Select>),
    /// Case-sensitive. In every dialect but DataFusion's own, the pattern has no backslash.
    Like {
        text: Box<Scalar>,
        pattern: String,
        negated: bool,
    },
    ILike {
        text: Box<Scalar>,
        pattern: String,
        negated: bool,
    },
    /// Whether a text contains another, compared by bytes.
    Contains {
        text: Box<Scalar>,
        needle: String,
    },
    /// A text that is compared by its bytes, whatever its collation. The result is still text.
    Bytewise(Box<Scalar>),
    /// The UTF-8 bytes of a text, for ordering.
    Bytes(Box<Scalar>),
    Negative(Box<Scalar>),
    Cast {
        scalar: Box<Scalar>,
        #[serde(with = "crate::portable")]
        to: DataType,
        trying: bool,
    },
    Case {
        operand: Option<Box<Scalar>>,
        branches: Vec<(Scalar, Scalar)>,
        otherwise: Option<Box<Scalar>>,
    },
    Function {
        name: String,
        arguments: Vec<Scalar>,
    },
    Aggregate {
        function: String,
        distinct: bool,
        /// `count(*)` has none.
        arguments: Vec<Scalar>,
        filter: Option<Box<Scalar>>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum IsTest {
    Null,
    NotNull,
    True,
    NotTrue,
    False,
    NotFalse,
    Unknown,
    NotUnknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BinaryOp {
    Eq,
    NotEq,
    Lt,
    LtEq,
    Gt,
    GtEq,
    Plus,
    Minus,
    Multiply,
    Divide,
    Modulo,
    Concat,
    IsDistinct,
    IsNotDistinct,
}

impl Select {
    /// All rows of a table, without columns so far.
    pub(crate) fn from(from: TableRef) -> Self {
        let (joins, filters, group, having, order, limit, columns) = Default::default();
        Self { from, joins, filters, group, having, order, limit, columns }
    }

    /// Whether it contains no grouping or limit, which would have to run after a join.
    pub(crate) fn is_rows(&self) -> bool {
        self.group.is_none() && self.limit.is_none()
    }
}

impl BinaryOp {
    /// The equivalent comparison with swapped sides.
    pub(crate) fn mirrored(self) -> Self {
        match self {
            Self::Lt => Self::Gt,
            Self::LtEq => Self::GtEq,
            Self::Gt => Self::Lt,
            Self::GtEq => Self::LtEq,
            other => other,
        }
    }

    pub(crate) fn is_comparison(self) -> bool {
        matches!(self, Self::Eq | Self::NotEq | Self::Lt | Self::LtEq | Self::Gt | Self::GtEq)
    }

    pub(crate) fn sql(self) -> &'static str {
        match self {
            Self::Eq => "=",
            Self::NotEq => "<>",
            Self::Lt => "<",
            Self::LtEq => "<=",
            Self::Gt => ">",
            Self::GtEq => ">=",
            Self::Plus => "+",
            Self::Minus => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Modulo => "%",
            Self::Concat => "||",
            Self::IsDistinct => "IS DISTINCT FROM",
            Self::IsNotDistinct => "IS NOT DISTINCT FROM",
        }
    }
}

impl Scalar {
    pub(crate) fn binary(op: BinaryOp, left: Scalar, right: Scalar) -> Self {
        Self::Binary { op, left: Box::new(left), right: Box::new(right) }
    }

    pub(crate) fn is(self, test: IsTest) -> Self {
        Self::Is { scalar: Box::new(self), test }
    }

    pub(crate) fn bytewise(self) -> Self {
        Self::Bytewise(Box::new(self))
    }

    pub(crate) fn bytes(self) -> Self {
        Self::Bytes(Box::new(self))
    }

    /// Combines conditions with AND, without needless nesting. `None` if there are none.
    pub(crate) fn all(conditions: Vec<Scalar>) -> Option<Self> {
        Self::joined(
            conditions,
            |one| match one {
                Self::And(inner) => Ok(inner),
                other => Err(other),
            },
            Self::And,
        )
    }

    pub(crate) fn any(conditions: Vec<Scalar>) -> Option<Self> {
        Self::joined(
            conditions,
            |one| match one {
                Self::Or(inner) => Ok(inner),
                other => Err(other),
            },
            Self::Or,
        )
    }

    fn joined(
        conditions: Vec<Scalar>,
        split: impl Fn(Scalar) -> Result<Vec<Scalar>, Scalar>,
        join: impl Fn(Vec<Scalar>) -> Scalar,
    ) -> Option<Self> {
        let mut flat = Vec::with_capacity(conditions.len());
        for condition in conditions {
            match split(condition) {
                Ok(inner) => flat.extend(inner),
                Err(one) => flat.push(one),
            }
        }
        match flat.len() {
            0 | 1 => flat.pop(),
            _ => Some(join(flat)),
        }
    }
}
