//! Gives expressions the types and values that they have in PostgreSQL. These differences are DataFusion's choice, so
//! the rules stay. `numbers` runs before DataFusion's type coercion and `overflow` after it; they call the others.

mod calls;
pub(crate) mod dates;
pub(crate) mod decimal_casts;
pub(super) mod exact;
pub(crate) mod guards;
mod implied_keys;
mod integer_batches;
pub(crate) mod numbers;
pub(crate) mod operators;
pub(crate) mod overflow;
mod places;
pub(crate) mod quotient;
pub(super) mod rounding;
pub(crate) mod texts;
pub(crate) mod time_zone;
pub(crate) mod truth;
pub(crate) mod unsigned;
pub(crate) mod wide;
