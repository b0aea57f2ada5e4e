//! What earlier releases wrote still opens, and what programs use is still there. See README.md.

mod audit;
mod fixture;
mod formats;
mod programs;
mod stored;
mod surface;
