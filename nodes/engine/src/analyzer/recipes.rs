//! Says how to make a function of a plan again on another node. A name does not tell: `sum` may be ours or DataFusion's,
//! and all masks are called `mask`.
//!
//! INVARIANT: a recipe yields a function that equals the original. A function that has none keeps its operator on the
//! coordinator, so one that is forgotten here costs speed and never a row.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use datafusion::{
    common::{Result, internal_datafusion_err, not_impl_datafusion_err},
    execution::SessionStateDefaults,
    logical_expr::{AggregateUDF, HigherOrderUDF, ScalarUDF, Signature, Volatility, WindowUDF},
};
use serde::{Deserialize, Serialize};

use super::{
    decorrelate, floats,
    governed::{self, MaskFunction},
    infinity::Protected,
    limits,
    logical_types::TypedFunction,
    memory::{self, Charged, ChargedAggregate, ChargedWindow},
    semantics::{decimal_casts, overflow, quotient::QUOTIENT, rounding, texts, wide},
    workarounds::extremes,
};
use crate::{
    functions,
    limits::memory::Account,
    portable::{Portable, read_json, write_json},
};

/// The functions that have no state, by name, in the same order on every node of a build.
struct Catalogue<F>(BTreeMap<String, Vec<Arc<F>>>);

static SCALARS: LazyLock<Catalogue<ScalarUDF>> = LazyLock::new(|| {
    let all = [
        functions::list_scalars(),
        decimal_casts::list_functions(),
        decorrelate::list_functions(),
        governed::list_functions(),
        memory::list_functions(),
        floats::list_functions(),
        overflow::list_functions(),
        rounding::list_functions(),
        texts::list_functions(),
        wide::list_functions(),
        vec![Arc::clone(&QUOTIENT)],
    ];
    Catalogue::new(all.concat(), ScalarUDF::name)
});
static AGGREGATES: LazyLock<Catalogue<AggregateUDF>> = LazyLock::new(|| {
    Catalogue::new([functions::list_aggregates(), extremes::list_functions()].concat(), AggregateUDF::name)
});
static WINDOWS: LazyLock<Catalogue<WindowUDF>> =
    LazyLock::new(|| Catalogue::new(SessionStateDefaults::default_window_functions(), WindowUDF::name));
static HIGHER: LazyLock<Catalogue<HigherOrderUDF>> =
    LazyLock::new(|| Catalogue::new(SessionStateDefaults::default_higher_order_functions(), HigherOrderUDF::name));

/// A function of a catalogue.
#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    name: String,
    position: usize,
}

impl<F: PartialEq> Catalogue<F> {
    fn new(functions: Vec<Arc<F>>, name: fn(&F) -> &str) -> Self {
        let mut named: BTreeMap<String, Vec<Arc<F>>> = BTreeMap::new();
        for function in functions {
            named.entry(name(&function).to_owned()).or_default().push(function);
        }
        Self(named)
    }

    fn find_entry(&self, name: &str, function: &F) -> Result<Entry> {
        let position = self.0.get(name).and_then(|named| named.iter().position(|other| **other == *function));
        let position = position.ok_or_else(|| not_impl_datafusion_err!("`{name}` runs only on the coordinator"))?;
        Ok(Entry { name: name.to_owned(), position })
    }

    fn get_function(&self, Entry { name, position }: &Entry) -> Result<Arc<F>> {
        let function = self.0.get(name).and_then(|named| named.get(*position));
        function.cloned().ok_or_else(|| internal_datafusion_err!("a stage calls an unknown function `{name}`"))
    }
}

#[derive(Debug, Serialize, Deserialize)]
enum ScalarRecipe {
    Listed(Entry),
    Chain(String),
    Mask(MaskFunction),
    Protected(Protected),
    Typed(TypedFunction),
}

/// A function that charges no memory.
impl Portable for Arc<ScalarUDF> {
    fn write_bytes(&self) -> Result<Vec<u8>> {
        let inner = self.inner();
        write_json(&if let Some(mask) = inner.downcast_ref::<MaskFunction>() {
            ScalarRecipe::Mask(mask.clone())
        } else if let Some(protected) = inner.downcast_ref::<Protected>() {
            ScalarRecipe::Protected(protected.clone())
        } else if let Some(typed) = inner.downcast_ref::<TypedFunction>() {
            ScalarRecipe::Typed(typed.clone())
        } else if functions::is_chain(self.name()) {
            ScalarRecipe::Chain(self.name().to_owned())
        } else {
            ScalarRecipe::Listed(SCALARS.find_entry(self.name(), self)?)
        })
    }

    fn read_bytes(bytes: &[u8]) -> Result<Self> {
        match read_json(bytes)? {
            ScalarRecipe::Listed(entry) => SCALARS.get_function(&entry),
            ScalarRecipe::Chain(name) => {
                limits::chain::chain(&name).ok_or_else(|| internal_datafusion_err!("`{name}` is no chain of operators"))
            }
            ScalarRecipe::Mask(mask) => Ok(Arc::new(ScalarUDF::new_from_impl(mask))),
            ScalarRecipe::Protected(protected) => Ok(Arc::new(ScalarUDF::new_from_impl(protected))),
            ScalarRecipe::Typed(typed) => Ok(Arc::new(ScalarUDF::new_from_impl(typed))),
        }
    }
}

/// A function, and whether it charges the memory of its run.
#[derive(Serialize, Deserialize)]
struct Call {
    #[serde(with = "crate::portable")]
    function: Arc<ScalarUDF>,
    is_charged: bool,
}

/// Returns whether the recipe of a function is that of a mask.
pub(crate) fn is_mask(function: &ScalarUDF) -> bool {
    Charged::plain(function).map_or(function, AsRef::as_ref).inner().is::<MaskFunction>()
}

pub(crate) fn write_scalar(function: &ScalarUDF) -> Result<Vec<u8>> {
    let plain = Charged::plain(function);
    let function = plain.cloned().unwrap_or_else(|| Arc::new(function.clone()));
    write_json(&Call { function, is_charged: plain.is_some() })
}

pub(crate) fn read_scalar(recipe: &[u8], account: &Account) -> Result<Arc<ScalarUDF>> {
    let Call { function, is_charged } = read_json(recipe)?;
    if is_charged { memory::charge_function(&function, account) } else { Ok(function) }
}

pub(crate) fn write_aggregate(function: &AggregateUDF) -> Result<Vec<u8>> {
    let plain = ChargedAggregate::plain(function);
    write_json(&(AGGREGATES.find_entry(function.name(), plain.unwrap_or(function))?, plain.is_some()))
}

pub(crate) fn read_aggregate(recipe: &[u8], account: &Account) -> Result<Arc<AggregateUDF>> {
    let (entry, is_charged): (Entry, bool) = read_json(recipe)?;
    let function = AGGREGATES.get_function(&entry)?;
    Ok(if is_charged { ChargedAggregate::over(function, account) } else { function })
}

pub(crate) fn write_window(function: &WindowUDF) -> Result<Vec<u8>> {
    let plain = ChargedWindow::plain(function);
    write_json(&(WINDOWS.find_entry(function.name(), plain.unwrap_or(function))?, plain.is_some()))
}

pub(crate) fn read_window(recipe: &[u8], account: &Account) -> Result<Arc<WindowUDF>> {
    let (entry, is_charged): (Entry, bool) = read_json(recipe)?;
    let function = WINDOWS.get_function(&entry)?;
    Ok(if is_charged { ChargedWindow::over(function, account) } else { function })
}

pub(crate) fn write_higher_order(function: &HigherOrderUDF) -> Result<Vec<u8>> {
    write_json(&HIGHER.find_entry(function.name(), function)?)
}

pub(crate) fn read_higher_order(recipe: &[u8]) -> Result<Arc<HigherOrderUDF>> {
    HIGHER.get_function(&read_json(recipe)?)
}

/// Of the functions whose recipes leave their signature out.
pub(super) fn accept_any_arguments() -> Signature {
    Signature::variadic_any(Volatility::Immutable)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use datafusion::functions_aggregate::sum::sum_udaf;

    use super::*;
    use crate::functions::sum_avg;

    #[test]
    fn each_function_comes_back_as_itself() {
        let account = Account::planning();
        for function in SCALARS.0.values().flatten() {
            assert_eq!(read_scalar(&write_scalar(function).unwrap(), &account).unwrap(), *function);
            if let Ok(charged) = memory::charge_function(function, &account) {
                let read = read_scalar(&write_scalar(&charged).unwrap(), &account).unwrap();
                assert_eq!(Charged::plain(&read), Some(function));
            }
        }
        let [ours, _] = sum_avg::functions();
        assert!(ours.name() == sum_udaf().name() && ours != sum_udaf());
        for function in [ours, sum_udaf()] {
            assert_eq!(read_aggregate(&write_aggregate(&function).unwrap(), &account).unwrap(), function);
        }
    }

    #[test]
    fn a_function_that_only_shares_a_name_has_no_recipe() {
        let impostor = functions::unary::Unary::function("abs", Clone::clone, |values| Ok(Arc::clone(values)));
        assert!(write_scalar(&impostor).unwrap_err().to_string().contains("runs only on the coordinator"));
    }
}
