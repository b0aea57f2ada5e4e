//! Measures a PRQL program before it is compiled. The compiler writes functions and computed columns out wherever they
//! are used, so twenty short lines can stand for millions of terms, and a recursive function overflows its stack.
//!
//! The measure follows the same substitutions, but only counts terms. It is too high where it cannot tell.

use std::{collections::BTreeMap, rc::Rc};

use greylag_protocol::{MeshError, Result};
use prqlc::pr::{Expr, ExprKind, Func, InterpolateItem, ModuleDef, StmtKind, VarDefKind};

use crate::errors::report_limit;

/// Terms of the whole program, and of one column, once everything is written out.
const TERMS_MAX: u64 = 20_000;
const COLUMN_TERMS_MAX: u64 = 2_000;
/// A long text is copied too, so it counts as a term for each of these many bytes.
const TERM_BYTES: usize = 64;
/// Nested expressions, also through the functions that they call.
const DEPTH_MAX: usize = 128;
/// Steps of pipelines.
const STAGES_MAX: usize = 200;
/// Expressions that measuring may visit.
const VISITS_MAX: usize = 200_000;
/// Functions of the standard library that apply a pipeline, and the place of that argument.
const APPLYING: [(&str, usize); 3] = [("group", 1), ("loop", 0), ("window", 0)];

/// The parameters of the function whose body is measured.
type Frame<'a> = Rc<BTreeMap<&'a str, Argument<'a>>>;

#[derive(Clone)]
enum Argument<'a> {
    /// It is measured at each use, since a pipeline in it may redefine columns each time.
    Written(&'a Expr, Frame<'a>),
    /// The terms of what came through a pipe.
    Piped(u64),
}

#[derive(Default)]
struct Measure<'a> {
    declared: BTreeMap<&'a str, &'a Expr>,
    /// The most terms that a column of this name has had.
    columns: BTreeMap<&'a str, u64>,
    /// Terms of all columns that have been named, which `this` may stand for.
    named: u64,
    depth: usize,
    stages: usize,
    visits: usize,
}

pub(super) fn check_program(program: &ModuleDef) -> Result<()> {
    let (mut measure, mut roots) = (Measure::default(), Vec::new());
    for statement in &program.stmts {
        roots.extend(statement.annotations.iter().map(|annotation| &*annotation.expr));
        match &statement.kind {
            StmtKind::QueryDef(_) => {}
            StmtKind::VarDef(variable) => {
                let Some(value) = variable.value.as_deref() else { continue };
                if variable.kind != VarDefKind::Main && measure.declared.insert(&variable.name, value).is_some() {
                    return Err(refuse("a name that is declared twice"));
                }
                roots.push(value);
            }
            StmtKind::TypeDef(_) | StmtKind::ModuleDef(_) | StmtKind::ImportDef(_) => {
                return Err(refuse("`type`, `module` or `import`"));
            }
        }
    }
    // The compiler also resolves what is never used, and the defaults of functions.
    for root in roots {
        let defaults = match &root.kind {
            ExprKind::Func(function) => {
                function.named_params.iter().filter_map(|it| it.default_value.as_deref()).collect()
            }
            _ => vec![root],
        };
        defaults.into_iter().try_for_each(|value| measure.count(value, &Frame::default(), None).map(drop))?;
    }
    Ok(())
}

fn refuse(what: &str) -> MeshError {
    MeshError::unsupported(format!("{what} is not supported in PRQL"))
}

impl<'a> Measure<'a> {
    /// The terms of an expression, with those that are piped into it.
    fn count(&mut self, expr: &'a Expr, frame: &Frame<'a>, piped: Option<u64>) -> Result<u64> {
        (self.depth, self.visits) = (self.depth + 1, self.visits + 1);
        if self.depth > DEPTH_MAX {
            return Err(report_limit(format_args!("{DEPTH_MAX} nested levels of PRQL, or with recursion,")));
        }
        let terms = self.count_kind(expr, frame, piped)?;
        self.depth -= 1;
        if let Some(alias) = &expr.alias {
            let known = self.columns.entry(alias).or_default();
            *known = terms.max(*known);
            self.named += terms;
        }
        let is_column_long = expr.alias.is_some() && terms > COLUMN_TERMS_MAX;
        if terms > TERMS_MAX || is_column_long || self.visits > VISITS_MAX {
            let limit =
                format_args!("{TERMS_MAX} terms, or {COLUMN_TERMS_MAX} in a column, once its PRQL is written out");
            return Err(report_limit(limit));
        }
        Ok(terms)
    }

    fn count_kind(&mut self, expr: &'a Expr, frame: &Frame<'a>, piped: Option<u64>) -> Result<u64> {
        let children: Vec<&Expr> = match &expr.kind {
            ExprKind::Ident(_) => return self.count_call(expr, Vec::new(), Vec::new(), frame, piped),
            ExprKind::FuncCall(call) => {
                let named: BTreeMap<_, _> = call.named_args.iter().map(|(name, arg)| (name.as_str(), arg)).collect();
                return self.count_call(
                    &call.name,
                    call.args.iter().collect(),
                    named.into_iter().collect(),
                    frame,
                    piped,
                );
            }
            ExprKind::Pipeline(pipeline) => {
                self.stages += pipeline.exprs.len().saturating_sub(1);
                if self.stages > STAGES_MAX {
                    return Err(report_limit(format_args!("{STAGES_MAX} steps of pipelines")));
                }
                let last =
                    pipeline.exprs.iter().try_fold(piped, |piped, stage| self.count(stage, frame, piped).map(Some));
                return Ok(last?.unwrap_or(1));
            }
            ExprKind::Func(_) => return Err(refuse("a function that has no `let` of its own")),
            ExprKind::Internal(_) => return Err(refuse("`internal`")),
            ExprKind::Literal(_) | ExprKind::Param(_) => Vec::new(),
            ExprKind::Tuple(items) | ExprKind::Array(items) => items.iter().collect(),
            ExprKind::Range(range) => range.start.iter().chain(&range.end).map(|end| &**end).collect(),
            ExprKind::Binary(binary) => vec![&binary.left, &binary.right],
            ExprKind::Unary(unary) => vec![&unary.expr],
            ExprKind::Case(cases) => cases.iter().flat_map(|case| [&*case.condition, &*case.value]).collect(),
            ExprKind::SString(parts) | ExprKind::FString(parts) => parts.iter().filter_map(find_interpolated).collect(),
        };
        let own = piped.unwrap_or(0) + 1 + count_text(&expr.kind);
        children.into_iter().try_fold(own, |sum, child| Ok(sum + self.count(child, frame, None)?))
    }

    fn count_call(
        &mut self,
        callee: &'a Expr,
        args: Vec<&'a Expr>,
        named: Vec<(&'a str, &'a Expr)>,
        frame: &Frame<'a>,
        piped: Option<u64>,
    ) -> Result<u64> {
        let ExprKind::Ident(ident) = &callee.kind else { return Err(refuse("a call of a computed function")) };
        let name = ident.name.as_str();
        let is_column = ident.path.first().is_some_and(|table| table == "this" || table == "that");
        let column = self.columns.get(name).copied().unwrap_or(1);
        let known = frame.get(name).cloned().or_else(|| {
            let value = self.declared.get(name).filter(|_| !is_column)?;
            Some(Argument::Written(value, Frame::default()))
        });
        match known {
            Some(Argument::Written(Expr { kind: ExprKind::Func(function), .. }, _)) => {
                self.count_body(function, &args, &named, frame, piped)
            }
            Some(_) if !args.is_empty() || !named.is_empty() => Err(refuse("a call of a parameter or a variable")),
            Some(Argument::Written(value, outer)) => Ok(self.count(value, &outer, piped)?.max(column)),
            Some(Argument::Piped(terms)) => Ok(terms.max(column) + piped.unwrap_or(0)),
            None if args.is_empty() && piped.is_none() => {
                let letters = (ident.to_string().len() / TERM_BYTES) as u64;
                Ok(letters + if matches!(name, "this" | "that" | "*") { self.named + 1 } else { column })
            }
            None if name.starts_with("tuple_") => Err(refuse("a function over tuples")),
            None => {
                let mut terms = piped.unwrap_or(0) + column;
                for (at, arg) in args.into_iter().chain(named.into_iter().map(|(_, arg)| arg)).enumerate() {
                    // Counting rows reads none of their columns.
                    let is_row = matches!(&arg.kind, ExprKind::Ident(row) if row.name == "this");
                    if !(is_row && matches!(name, "count" | "rank" | "rank_dense" | "row_number")) {
                        terms += self.count(arg, frame, APPLYING.contains(&(name, at)).then_some(1))?;
                    }
                }
                // `in` compares its value twice.
                Ok(if name == "in" { 2 * terms } else { terms })
            }
        }
    }

    fn count_body(
        &mut self,
        function: &'a Func,
        args: &[&'a Expr],
        named: &[(&'a str, &'a Expr)],
        frame: &Frame<'a>,
        piped: Option<u64>,
    ) -> Result<u64> {
        if args.len() + usize::from(piped.is_some()) != function.params.len() {
            return Err(refuse("a call with more or fewer arguments than its function has"));
        }
        // The compiler also resolves the arguments that a body leaves unused.
        for arg in args.iter().chain(named.iter().map(|(_, arg)| arg)) {
            self.count(arg, frame, None)?;
        }
        let bind = |arg: &'a Expr| Argument::Written(arg, Rc::clone(frame));
        let given = args.iter().copied().map(bind).chain(piped.map(Argument::Piped));
        let mut inner: BTreeMap<_, _> =
            function.params.iter().map(|param| name_parameter(&param.name)).zip(given).collect();
        for param in &function.named_params {
            let default = param.default_value.as_deref().map(|value| Argument::Written(value, Frame::default()));
            inner.extend(default.map(|default| (name_parameter(&param.name), default)));
        }
        inner.extend(named.iter().map(|(name, arg)| (*name, bind(arg))));
        self.count(&function.body, &Rc::new(inner), None)
    }
}

/// A parameter may be declared with a namespace.
fn name_parameter(declared: &str) -> &str {
    declared.rsplit('.').next().unwrap_or(declared)
}

fn find_interpolated(part: &InterpolateItem) -> Option<&Expr> {
    match part {
        InterpolateItem::Expr { expr, .. } => Some(expr),
        InterpolateItem::String(_) => None,
    }
}

fn count_text(kind: &ExprKind) -> u64 {
    let bytes = match kind {
        ExprKind::Literal(literal) => literal.to_string().len(),
        ExprKind::SString(parts) | ExprKind::FString(parts) => {
            parts.iter().map(|part| if let InterpolateItem::String(text) = part { text.len() } else { 0 }).sum()
        }
        _ => 0,
    };
    (bytes / TERM_BYTES) as u64
}
