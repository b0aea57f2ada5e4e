//! End-to-end tests with real processes, gateways, files and databases, in one test binary.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "test code")]

mod cli;
mod databases;
mod declared;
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
