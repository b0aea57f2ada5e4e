//! The demo of [`greylag_demo`], and the command that runs it.

pub use greylag_demo::demo::*;

pub use crate::cli::demo::run;
