//! Binds GROUP BY to its keys and its grouping sets. `GROUP BY a, ROLLUP (b)` has the sets `(a, b)` and `(a)`.

use std::collections::{BTreeSet, HashSet};

use datafusion::{
    common::Result,
    sql::sqlparser::ast::{self, GroupByExpr, GroupByWithModifier, Ident, Spanned},
};

use super::{
    grouping::{Grouping, KeySet},
    names::Spelling,
    nodes::{has_aggregate, has_window_function},
    state::Binder,
};
use crate::{
    error::external,
    functions::call::unsupported,
    limits::{spend_steps, too_much},
    sql::{
        ast::{read_plain_call, strip_brackets},
        markers::{DISTINCT_SETS, GROUPING_SETS},
    },
};

/// Most grouping sets of one GROUP BY, as in PostgreSQL.
const GROUPING_SETS_MAX: usize = 4_096;

impl Binder<'_> {
    /// `None` for a query without GROUP BY.
    pub(super) fn bind_group_by(&mut self, group_by: &GroupByExpr) -> Result<Option<Grouping>> {
        let mut grouping = Grouping::default();
        grouping.sets = match group_by {
            GroupByExpr::All(modifiers) if modifiers.is_empty() => {
                let values = self.scope.outputs.iter().map(|output| &output.value);
                let keys = values.filter(|value| !has_aggregate(value) && !has_window_function(value));
                vec![keys.map(|key| grouping.add_key(key.clone())).collect()]
            }
            GroupByExpr::All(_) => return unsupported("GROUP BY ALL with ROLLUP or the like"),
            GroupByExpr::Expressions(elements, modifiers) => match &modifiers[..] {
                [] if elements.is_empty() => return Ok(None),
                [] => self.bind_product(elements, &mut grouping)?,
                [GroupByWithModifier::Rollup] => roll_up(&self.bind_units(elements.chunks(1), &mut grouping)?)?,
                [GroupByWithModifier::Cube] => cube(&self.bind_units(elements.chunks(1), &mut grouping)?)?,
                [GroupByWithModifier::Totals] => return unsupported("GROUP BY .. WITH TOTALS"),
                _ => return unsupported("GROUP BY with several modifiers, or GROUPING SETS after it"),
            },
        };
        // PostgreSQL would make one of the two columns NULL where the other is not.
        if grouping.has_twin_key && grouping.sets.len() > 1 {
            return unsupported("a grouping set with the alias or position of a value that is selected twice");
        }
        Ok(Some(grouping))
    }

    /// Combines each set of each element with each set of the others.
    fn bind_product(&mut self, elements: &[ast::Expr], grouping: &mut Grouping) -> Result<Vec<KeySet>> {
        let mut sets = vec![KeySet::new()];
        let mut is_distinct = false;
        for element in elements {
            if read_plain_call(element).is_some_and(|(name, _)| name == DISTINCT_SETS) {
                is_distinct = true;
            } else {
                sets = multiply(sets, &self.bind_element(element, grouping)?)?;
            }
        }
        if is_distinct {
            let mut seen = HashSet::new();
            sets.retain(|set| seen.insert(set.clone()));
        }
        Ok(sets)
    }

    fn bind_element(&mut self, element: &ast::Expr, grouping: &mut Grouping) -> Result<Vec<KeySet>> {
        let element = strip_brackets(element);
        // Within GROUPING SETS, the parser reads these forms as calls.
        let call = read_plain_call(element);
        let (form, lists): (&str, Vec<&[ast::Expr]>) = match (element, &call) {
            (ast::Expr::Tuple(elements), _) => return self.bind_product(elements, grouping),
            (ast::Expr::Rollup(lists), _) => ("rollup", lists.iter().map(Vec::as_slice).collect()),
            (ast::Expr::Cube(lists), _) => ("cube", lists.iter().map(Vec::as_slice).collect()),
            (ast::Expr::GroupingSets(lists), _) => (GROUPING_SETS, lists.iter().map(Vec::as_slice).collect()),
            (_, Some((name, args))) => (name, args.iter().copied().map(std::slice::from_ref).collect()),
            (_, None) => ("", Vec::new()),
        };
        match form {
            "rollup" => roll_up(&self.bind_units(lists.into_iter(), grouping)?),
            "cube" => cube(&self.bind_units(lists.into_iter(), grouping)?),
            GROUPING_SETS => {
                let mut sets = Vec::new();
                for list in lists {
                    sets.extend(self.bind_product(list, grouping)?);
                    check_count(sets.len())?;
                }
                Ok(sets)
            }
            _ => Ok(vec![BTreeSet::from([self.bind_key(element, grouping)?])]),
        }
    }

    /// Binds the items of ROLLUP or CUBE, each of which is one key or several in brackets.
    fn bind_units<'e>(
        &mut self,
        lists: impl Iterator<Item = &'e [ast::Expr]>,
        grouping: &mut Grouping,
    ) -> Result<Vec<KeySet>> {
        let units = lists.map(|list| match <[KeySet; 1]>::try_from(self.bind_product(list, grouping)?) {
            Ok([unit]) => Ok(unit),
            Err(_) => unsupported("a grouping set within ROLLUP or CUBE"),
        });
        units.collect()
    }

    /// A name is a column of FROM if there is one, and otherwise an item of the select list.
    fn bind_key(&mut self, written: &ast::Expr, grouping: &mut Grouping) -> Result<usize> {
        let selected = match written {
            ast::Expr::Identifier(name) if self.has_input_column(name, Spelling::Exact)? => None,
            _ => self.find_selected(written, "GROUP BY")?,
        };
        let key = match selected {
            Some(key) => {
                if let ast::Expr::Identifier(name) = written {
                    self.withheld.check_name(name)?;
                }
                grouping.has_twin_key |= self.scope.outputs.iter().filter(|output| output.value == key).count() > 1;
                self.check_placement(&key, &Ident::with_span(written.span(), written.to_string()))?;
                key
            }
            None => self.bind_root(written)?,
        };
        Ok(grouping.add_key(key))
    }
}

fn multiply(mut sets: Vec<KeySet>, others: &[KeySet]) -> Result<Vec<KeySet>> {
    check_count(sets.len() * others.len())?;
    if let [only] = others {
        spend_steps(sets.len() * only.len());
        sets.iter_mut().for_each(|set| set.extend(only));
        return Ok(sets);
    }
    Ok(sets.iter().flat_map(|set| others.iter().map(move |other| set | other)).inspect(charge_set).collect())
}

fn roll_up(units: &[KeySet]) -> Result<Vec<KeySet>> {
    check_count(units.len() + 1)?;
    let prefixes = (0..=units.len()).rev().map(|length| units[..length].iter().flatten().copied().collect());
    Ok(prefixes.inspect(charge_set).collect())
}

fn cube(units: &[KeySet]) -> Result<Vec<KeySet>> {
    units.iter().try_fold(vec![KeySet::new()], |sets, unit| multiply(sets, &[unit.clone(), KeySet::new()]))
}

fn charge_set(set: &KeySet) {
    spend_steps(set.len());
}

fn check_count(sets: usize) -> Result<()> {
    if sets > GROUPING_SETS_MAX {
        return Err(external(too_much(format_args!("{GROUPING_SETS_MAX} grouping sets (a CUBE of 12 columns)"))));
    }
    Ok(())
}
