//! Collects results and compares them, for `greylag shadow` and `greylag source check`.

pub mod compare;
pub mod rows;
