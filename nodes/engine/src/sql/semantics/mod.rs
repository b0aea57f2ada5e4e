//! Gives syntax the meaning that it has in PostgreSQL. These differences are DataFusion's choice, so the passes stay.

pub(crate) mod array_casts;
pub(crate) mod calls;
pub(crate) mod casts;
pub(crate) mod ctes;
pub(crate) mod integers;
mod named_arguments;
pub(crate) mod names;
pub(crate) mod patterns;
pub(crate) mod precedence;
pub(crate) mod set_functions;
pub(crate) mod times;
pub(crate) mod type_names;
