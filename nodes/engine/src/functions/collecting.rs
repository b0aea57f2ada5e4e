//! `array_agg` and `string_agg`, whose results show the order of their rows.
//!
//! To share a sort, DataFusion may feed its own functions their rows in reverse, and then forgets to turn the result
//! round after DISTINCT and in windows. These are never reversed, and they sort distinct values, as PostgreSQL does.
//! Other calls with `ORDER BY` get the accumulators of `ordered_lists`.

use std::sync::{Arc, LazyLock};

use arrow::{
    compute::SortOptions,
    datatypes::{DataType, Field, FieldRef},
};
use datafusion::{
    common::{Result, not_impl_err},
    functions_aggregate::{array_agg, string_agg},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Documentation, GroupsAccumulator, Signature,
        function::{AccumulatorArgs, StateFieldsArgs},
        utils::{AggregateOrderSensitivity, format_state_name},
    },
    physical_expr::{PhysicalSortExpr, expressions::Literal},
};

use super::ordered_lists::{OrderedLists, Output, make_state_item, name_columns};

pub(super) fn array_agg_udaf() -> Arc<AggregateUDF> {
    static FUNCTION: LazyLock<Arc<AggregateUDF>> = LazyLock::new(|| wrap(array_agg::array_agg_udaf()));
    Arc::clone(&FUNCTION)
}

pub(super) fn string_agg_udaf() -> Arc<AggregateUDF> {
    static FUNCTION: LazyLock<Arc<AggregateUDF>> = LazyLock::new(|| wrap(string_agg::string_agg_udaf()));
    Arc::clone(&FUNCTION)
}

fn wrap(inner: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(Collecting { inner }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Collecting {
    inner: Arc<AggregateUDF>,
}

fn is_ordered(args: &AccumulatorArgs) -> bool {
    !args.is_distinct && !args.order_bys.is_empty()
}

fn start_ordered(args: &AccumulatorArgs) -> Result<OrderedLists> {
    let output = match args.exprs.get(1).map(|delimiter| delimiter.downcast_ref::<Literal>()) {
        None => Output::List,
        Some(Some(text)) => Output::Text { delimiter: text.value().try_as_str().flatten().unwrap_or_default().into() },
        Some(None) => return not_impl_err!("the delimiter of `string_agg` must be a constant"),
    };
    let mut types = vec![args.expr_fields[0].data_type().clone()];
    for key in args.order_bys {
        types.push(key.expr.data_type(args.schema)?);
    }
    let order = args.order_bys.iter().map(|key| key.options).collect();
    Ok(OrderedLists::new(output, name_columns(types.into_iter()), order, args.ignore_nulls))
}

impl AggregateUDFImpl for Collecting {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if args.is_distinct || args.ordering_fields.is_empty() {
            return self.inner.state_fields(args);
        }
        let fields = args.input_fields[..1].iter().chain(args.ordering_fields);
        let item = make_state_item(name_columns(fields.map(|field| field.data_type().clone())));
        Ok(vec![Arc::new(Field::new_list(format_state_name(args.name, "rows"), item, true))])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if is_ordered(&args) {
            return Ok(start_ordered(&args)?.make_single());
        }
        let Some(value) = args.exprs.first() else { return self.inner.accumulator(args) };
        if !args.is_distinct {
            return self.inner.accumulator(args);
        }
        // The binder has checked that the key is the value. Coercion may have cast only one of them since.
        let direction = args.order_bys.first().map_or(SortOptions::new(false, false), |key| key.options);
        let by_value = [PhysicalSortExpr::new(Arc::clone(value), direction)];
        self.inner.accumulator(AccumulatorArgs { order_bys: &by_value, ..args })
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        is_ordered(&args) || self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        if is_ordered(&args) { Ok(Box::new(start_ordered(&args)?)) } else { self.inner.create_groups_accumulator(args) }
    }

    /// The accumulator sorts its rows itself, so the plan needs no sort for it.
    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(self: Arc<Self>, _: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.inner.supports_null_handling_clause()
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.inner.documentation()
    }
}
