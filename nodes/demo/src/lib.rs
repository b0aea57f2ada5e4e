//! `greylag demo`, `greylag bench`, and the TPC-H data that they run on. They start meshes of real processes and use
//! them as clients do; the end-to-end tests use the same data and processes. No node depends on this crate.

pub mod bench;
pub mod demo;
pub mod tpch;
