//! Tests that run the simulator's binary, in one test binary.

#![allow(clippy::unwrap_used, reason = "test code")]

mod command;
mod seeds;
