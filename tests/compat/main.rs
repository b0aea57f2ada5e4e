//! What earlier releases wrote still opens, and what programs use is still there. See README.md.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "test code")]

mod audit;
mod fixture;
mod formats;
mod programs;
mod stored;
mod surface;
