//! Rewrites syntax that DataFusion plans wrongly. Each file has a case in `tests/it/upstream.rs`, which fails once
//! DataFusion is right: then delete both.

pub(crate) mod arrays;
pub(crate) mod calls;
pub(crate) mod star;
pub(crate) mod synonyms;
pub(crate) mod ties;
pub(crate) mod unnest_names;
pub(crate) mod using;
pub(crate) mod values;
