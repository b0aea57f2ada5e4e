//! What earlier releases wrote still opens, and what programs use is still there. See README.md.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "test code")]

mod fixture;
mod programs;
mod stored;
