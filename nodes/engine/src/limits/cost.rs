//! A model of what DataFusion spends on one expression, computed from the costs of its operands.
//!
//! DataFusion does not remember types. For the field of a CASE it derives the type and the nullability of the results,
//! and for each of these it derives the whole field of a function: `abs(CASE .. THEN abs(CASE ..))` doubles the work
//! with each level, inside of one call that cannot be stopped. The constructors follow `ExprSchemable`.
//!
//! The unit is the time to write the name of one node. Numbers are floats because they may be astronomical.

use greylag_protocol::{MeshError, Result};

/// Most work of one pass over all expressions: about a second.
const WORK_MAX: f64 = 3e7;
/// Most nodes that copying may produce. Expressions that are written out may be larger.
const NODES_MAX: f64 = 200_000.0;
/// Work to make one field, without its name.
const FIELD: f64 = 8.0;
/// A pass asks for the type of about one node in so many of a chain.
const NODES_PER_TYPE: f64 = 32.0;
/// Bytes of a literal that count as one node.
const LITERAL_BYTES: usize = 256;

/// What is known of a value without deriving its type.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It may have the type of NULL.
    #[default]
    Untyped,
    MaybeBoolean,
    Other,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cost {
    pub(crate) nodes: f64,
    pub(crate) kind: Kind,
    is_never_null: bool,
    /// Work to derive its type, its nullability, its field, and whether it can be true.
    data_type: f64,
    nullable: f64,
    field: f64,
    truth: f64,
    /// What `field` would be if each node were visited once.
    once: f64,
    /// Work of a pass over all of its nodes.
    work: f64,
}

impl Cost {
    pub(crate) fn leaf(kind: Kind) -> Self {
        Self { kind, ..Self::sum(&[]) }
    }

    pub(crate) fn literal(kind: Kind, bytes: usize) -> Self {
        Self { nodes: (1 + bytes / LITERAL_BYTES) as f64, is_never_null: kind != Kind::Untyped, ..Self::leaf(kind) }
    }

    /// AND and OR.
    pub(crate) fn connective(operands: &[Self]) -> Self {
        Self { kind: Kind::MaybeBoolean, ..Self::sum(operands) }.add_own_work()
    }

    pub(crate) fn operator(operands: &[Self]) -> Self {
        let sum = Self::sum(operands);
        Self { truth: sum.nullable + sum.truth, ..sum }.add_own_work()
    }

    pub(crate) fn call(arguments: &[Self]) -> Self {
        let sum = Self::sum(arguments);
        Self { data_type: sum.field, nullable: sum.field, truth: sum.field + sum.truth, ..sum }.add_own_work()
    }

    pub(crate) fn cast(operands: &[Self], kind: Kind) -> Self {
        let is_never_null = operands.iter().all(|operand| operand.is_never_null);
        Self { data_type: 1.0, kind, is_never_null, ..Self::operator(operands) }
    }

    /// NOT, LIKE, IN and BETWEEN.
    pub(crate) fn predicate(operands: &[Self]) -> Self {
        let sum = Self::sum(operands);
        let (field, truth) = (sum.nodes + sum.nullable, sum.nullable + sum.truth);
        Self { data_type: 1.0, field, truth, kind: Kind::MaybeBoolean, ..sum }.add_own_work()
    }

    /// IS NULL, IS TRUE and the like.
    pub(crate) fn test(operands: &[Self]) -> Self {
        let sum = Self::sum(operands);
        let truth = sum.nullable + sum.data_type + sum.truth;
        Self { data_type: 1.0, nullable: 1.0, field: sum.nodes, truth, kind: Kind::MaybeBoolean, ..sum }.add_own_work()
    }

    /// An alias derives the field of its expression twice.
    pub(crate) fn alias(self) -> Self {
        Self { field: 2.0 * self.field, ..self }.add_own_work()
    }

    /// `parts` are the operand if there is one, then conditions and results in turn, then the result of ELSE.
    pub(crate) fn case(parts: &[Self], has_operand: bool) -> Self {
        let mut case = Self { data_type: 1.0, nullable: 1.0, kind: Kind::Untyped, ..Self::sum(parts) };
        for branch in parts.get(usize::from(has_operand)..).unwrap_or_default().chunks(2) {
            let Some((result, condition)) = branch.split_last() else { continue };
            // The first result with a type decides.
            if case.kind == Kind::Untyped {
                case.data_type += result.data_type;
            }
            if case.kind == Kind::Untyped || result.kind == Kind::Other {
                case.kind = result.kind;
            }
            case.nullable += result.nullable;
            if let ([condition], false) = (condition, has_operand || result.is_never_null) {
                case.nullable += condition.truth;
            }
        }
        Self { field: case.nodes + case.data_type + case.nullable, truth: case.nullable, ..case }.add_own_work()
    }

    /// Whether deriving its field visits its nodes many times.
    pub(crate) fn repeats_work(&self) -> bool {
        self.field > 16.0 * self.once
    }

    /// The cost of so many copies.
    pub(crate) fn repeat(self, times: usize) -> Self {
        self.combine(self, |own, _| own * times as f64)
    }

    /// The cost of a column that may be either.
    pub(crate) fn max(self, other: Self) -> Self {
        Self { is_never_null: self.is_never_null && other.is_never_null, ..self.combine(other, f64::max) }
    }

    fn combine(self, other: Self, with: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            nodes: with(self.nodes, other.nodes),
            data_type: with(self.data_type, other.data_type),
            nullable: with(self.nullable, other.nullable),
            field: with(self.field, other.field),
            truth: with(self.truth, other.truth),
            once: with(self.once, other.once),
            work: with(self.work, other.work),
            ..self
        }
    }

    /// A node that asks each operand the same question once.
    fn sum(operands: &[Self]) -> Self {
        let is_untyped = operands.iter().any(|operand| operand.kind == Kind::Untyped);
        let kind = if is_untyped { Kind::Untyped } else { Kind::MaybeBoolean };
        let own = Self { nodes: 1.0, data_type: 1.0, nullable: 1.0, truth: 1.0, kind, ..Self::default() };
        let sum = operands.iter().fold(own, |sum, operand| sum.combine(*operand, |a, b| a + b));
        // A field is named after its whole expression.
        Self { field: sum.field + FIELD + sum.nodes, once: sum.once + FIELD + sum.nodes, ..sum }
    }

    fn add_own_work(self) -> Self {
        let repeated = (self.field - 4.0 * self.once).max(0.0);
        Self { work: self.work + repeated + self.data_type / NODES_PER_TYPE, ..self }
    }
}

/// The costs of many expressions.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Total {
    /// Nodes before anything is copied.
    pub(crate) written: f64,
    nodes: f64,
    work: f64,
}

impl Total {
    pub(crate) fn add(&mut self, cost: Cost) {
        self.nodes += cost.nodes;
        self.work += cost.work + cost.field / 4.0;
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.written += other.written;
        self.nodes += other.nodes;
        self.work += other.work;
    }

    /// Returns GL1005 if they are too high.
    pub(crate) fn check(&self) -> Result<()> {
        let cause = if self.nodes > NODES_MAX.max(4.0 * self.written) {
            format!("they repeat their operands, and would grow to more than {NODES_MAX} terms")
        } else if self.work > WORK_MAX {
            format!("deriving their types would take more than {WORK_MAX} steps")
        } else {
            return Ok(());
        };
        let message = format!(
            "the statement's expressions are nested too deeply, counting the computed columns that they use: {cause}; \
             use fewer levels, such as one CASE with several WHEN or one `coalesce` with several arguments"
        );
        Err(MeshError::unsupported(message))
    }
}
