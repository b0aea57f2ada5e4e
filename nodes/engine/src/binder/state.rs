//! What the binder knows while it walks one statement. The other modules add their methods to [`Binder`].

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    mem,
    sync::Arc,
};

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchemaRef, Result, internal_err,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Expr, ExprSchemable,
        planner::{ContextProvider, ExprPlanner, PlannerResult},
    },
};

use super::{
    integer_sums::IntegerSums,
    result::QueryResult,
    scope::{Clause, Namespace, RelationId, Scope},
    withheld::{Withheld, WithheldColumn},
};
use crate::{
    analyzer::{context::StatementContext, decorrelate::find_subquery},
    error::external,
    functions::call::unsupported,
    limits::{spend_steps, too_much},
};

/// Most expressions that the binder may add to a statement by copying others.
const COPIED_MAX: usize = 200_000;
/// Expressions that a copied sub-query counts as, since it takes as long to plan.
const SUBQUERY_SIZE: usize = 100;

/// A CTE that is in scope.
pub(super) struct Cte {
    pub(super) name: String,
    /// `None` where a recursive CTE must not be read, such as in its own first part.
    pub(super) result: Option<QueryResult>,
    pub(super) uses: usize,
    /// Whether it reads columns of an outer query.
    pub(super) is_correlated: bool,
    pub(super) withheld: Vec<WithheldColumn>,
}

pub(super) struct Binder<'a> {
    pub(super) context: &'a StatementContext<'a>,
    /// The scope of the expression that is being bound.
    pub(super) scope: Scope,
    /// The scopes around it, the outermost first.
    pub(super) outer_scopes: Vec<Scope>,
    /// The CTEs in scope, the innermost last.
    pub(super) ctes: Vec<Cte>,
    /// The qualifiers that the relations of all open queries have in the plan.
    pub(super) qualifiers: Vec<String>,
    /// Pairs of a column of files and another spelling that it has in them.
    pub(super) spellings: BTreeSet<[String; 2]>,
    /// The relations that are used as whole rows although an outer join may not find them.
    pub(super) marked_relations: HashSet<RelationId>,
    /// The names of the fields of each struct that has been made of a row.
    pub(super) row_shapes: HashSet<BTreeSet<String>>,
    /// The types of the operands bound so far. It is set only in the search for a type error.
    pub(super) operand_types: Option<Vec<DataType>>,
    pub(super) has_placeholders: bool,
    /// Counts the names that have been resolved in an outer scope.
    pub(super) outer_references: usize,
    /// Numbers the work tables of recursive CTEs, by the digests of their queries. Equal sub-queries so get equal plans.
    pub(super) recursions: HashMap<[u8; 32], usize>,
    /// The name in the statement that each qualifier stands for.
    pub(super) written_names: HashMap<String, String>,
    /// Counts the shared items of all select lists.
    pub(super) shared_count: usize,
    pub(super) integer_sums: IntegerSums,
    pub(super) withheld: Withheld,
    copied: usize,
}

impl<'a> Binder<'a> {
    pub(super) fn new(context: &'a StatementContext<'a>) -> Self {
        Self {
            context,
            scope: Scope::new(Namespace::default(), Clause::From),
            outer_scopes: Vec::new(),
            ctes: Vec::new(),
            qualifiers: Vec::new(),
            spellings: BTreeSet::new(),
            marked_relations: HashSet::new(),
            row_shapes: HashSet::new(),
            operand_types: None,
            has_placeholders: false,
            outer_references: 0,
            recursions: HashMap::new(),
            written_names: HashMap::new(),
            shared_count: 0,
            integer_sums: IntegerSums::default(),
            withheld: Withheld::new(context.grant),
            copied: 0,
        }
    }

    /// Runs `bind` in a new innermost scope.
    pub(super) fn enter_scope<T>(
        &mut self,
        namespace: Namespace,
        clause: Clause,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let outer = mem::replace(&mut self.scope, Scope::new(namespace, clause));
        self.outer_scopes.push(outer);
        let bound = bind(self);
        if let Some(outer) = self.outer_scopes.pop() {
            self.scope = outer;
        }
        bound
    }

    /// Runs `bind` as if it stood in the outer scope at this depth.
    pub(super) fn enter_outer_scope<T>(
        &mut self,
        depth: usize,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let mut left_out = self.outer_scopes.split_off(depth);
        let Some(entered) = left_out.first_mut() else { return bind(self) };
        mem::swap(&mut self.scope, entered);
        let bound = bind(self);
        mem::swap(&mut self.scope, entered);
        self.outer_scopes.extend(left_out);
        bound
    }

    /// Runs `bind` in another clause of the same scope.
    pub(super) fn enter_clause<T>(&mut self, clause: Clause, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let before = mem::replace(&mut self.scope.clause, clause);
        let bound = bind(self);
        self.scope.clause = before;
        bound
    }

    /// The number of scopes around the current one.
    pub(super) fn get_depth(&self) -> usize {
        self.outer_scopes.len()
    }

    /// All scopes with their depths, the innermost first.
    pub(super) fn list_scopes(&self) -> impl Iterator<Item = (usize, &Scope)> {
        std::iter::once((self.get_depth(), &self.scope)).chain(self.outer_scopes.iter().enumerate().rev())
    }

    pub(super) fn get_scope_mut(&mut self, depth: usize) -> &mut Scope {
        self.outer_scopes.get_mut(depth).unwrap_or(&mut self.scope)
    }

    pub(super) fn get_schema(&self) -> DFSchemaRef {
        Arc::clone(&self.scope.namespace.schema)
    }

    /// The type of an expression before the analyzer has run, which may still change the digits of a number.
    pub(super) fn derive_type(&self, expr: &Expr) -> Result<DataType> {
        expr.get_type(&self.scope.namespace.schema)
    }

    /// Reserves a qualifier like this name that no other relation in sight has.
    pub(super) fn reserve_qualifier(&mut self, name: &str) -> String {
        let mut qualifier = name.to_owned();
        let mut number = self.qualifiers.len();
        while self.qualifiers.contains(&qualifier) {
            number += 1;
            qualifier = format!("{name}_{number}");
        }
        self.qualifiers.push(qualifier.clone());
        self.written_names.insert(qualifier.clone(), name.to_owned());
        qualifier
    }

    /// Clones an expression. Returns GL1005 if the statement grows too much by such copies.
    pub(super) fn copy_expr(&mut self, expr: &Expr) -> Result<Expr> {
        let mut size = 0;
        expr.apply(|part| {
            size += if find_subquery(part).is_some() { SUBQUERY_SIZE } else { 1 };
            Ok(TreeNodeRecursion::Continue)
        })?;
        spend_steps(size);
        self.copied += size - 1;
        if self.copied > COPIED_MAX {
            let what = format_args!("{COPIED_MAX} terms after rows, aliases and named windows are written out");
            return Err(external(too_much(what)));
        }
        Ok(expr.clone())
    }

    /// A call of a scalar function that every session has.
    pub(super) fn call_function(&self, name: &str, args: Vec<Expr>) -> Result<Expr> {
        match self.context.get_function_meta(name) {
            Some(function) => Ok(function.call(args)),
            None => internal_err!("the function `{name}` is missing"),
        }
    }

    /// Offers the parts of an expression to each of the session's planners, until one makes an expression of them.
    pub(super) fn offer_to_planners<T>(
        &self,
        mut parts: T,
        offer: impl Fn(&dyn ExprPlanner, T) -> Result<PlannerResult<T>>,
    ) -> Result<PlannerResult<T>> {
        for planner in self.context.get_expr_planners() {
            match offer(planner.as_ref(), parts)? {
                PlannerResult::Original(unplanned) => parts = unplanned,
                planned => return Ok(planned),
            }
        }
        Ok(PlannerResult::Original(parts))
    }

    /// Has one of the session's planners make an expression. `what` names the syntax if none does.
    pub(super) fn require_planner<T>(
        &self,
        what: &str,
        parts: T,
        offer: impl Fn(&dyn ExprPlanner, T) -> Result<PlannerResult<T>>,
    ) -> Result<Expr> {
        match self.offer_to_planners(parts, offer)? {
            PlannerResult::Planned(expr) => Ok(expr),
            PlannerResult::Original(_) => unsupported(what),
        }
    }
}
