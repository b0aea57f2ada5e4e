//! Whole nodes without gateways, in one process, over real UDP on loopback and with real disks. Each node has its own
//! runtime, so that it can be killed like a process, without notifying any peer.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod announcements;
mod authorization;
mod bootstrap;
mod crash;
mod cut;
mod health;
mod joining;
mod key_transfer;
mod levels;
mod loss;
mod node;
mod recovery;
mod refusal;
mod registers;
mod relays;
mod renewal;
mod restarts;
mod restore;
mod rotation;
mod streams;
