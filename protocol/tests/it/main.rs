//! Black-box tests of the protocol: round trips of all messages, and bytes from hostile peers. All are in one binary,
//! which is linked once.

#![expect(clippy::unwrap_used, clippy::panic)]

mod frames;
mod generate;
mod growth;
mod hostile;
mod ipc;
mod resume;
