//! End-to-end tests with real processes, gateways, files and databases, and the tests of compatibility. They
//! share one test binary, because each binary links the whole product.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "test code")]

mod cli;
#[path = "../compat/mod.rs"]
mod compat;
mod databases;
mod declared;
mod demo;
mod fairness;
mod gateways;
mod governed;
mod kills;
mod large_tables;
mod lifetime;
mod local;
mod membership;
mod operations;
mod partial;
mod ports;
mod stolen;
mod workers;
