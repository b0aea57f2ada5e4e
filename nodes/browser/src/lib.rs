//! The Rust half of the client library for browsers. It is compiled to WebAssembly, and `package/` calls it.
//!
//! One instance holds one result or one audit proof, because WebAssembly memory never shrinks. The module imports
//! nothing: the caller writes into one buffer, calls [`abi::run_call`], and reads the reply from another.

pub mod abi;
mod error;
mod order;
mod plot;
mod proof;
mod session;
#[cfg(test)]
mod session_test;
mod stream;
mod table;
mod value;
