//! The project's code rules, as tests of the source tree: which crates may depend on which, that modules do not import
//! each other in circles, where DataFusion may appear, what pure decision code must not use, how files begin,
//! and what the documents must contain. Needs no large crate, and runs in seconds.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "this crate has only tests")]

#[cfg(test)]
mod circles;
#[cfg(test)]
mod documents;
#[cfg(test)]
mod features;
#[cfg(test)]
mod imports;
#[cfg(test)]
mod lints;
#[cfg(test)]
mod modules;
#[cfg(test)]
mod purity;
#[cfg(test)]
mod shape;
#[cfg(test)]
mod tree;
