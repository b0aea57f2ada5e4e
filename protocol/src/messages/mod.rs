//! Messages between nodes. Each has a size limit and is refused with an error code if it exceeds it.

pub mod authority;
pub mod capture;
pub mod chaos;
pub mod control;
pub mod edge;
pub mod forward;
pub mod health;
pub mod history;
pub mod join;
pub mod observed;
pub mod relay;
pub mod table_step;
pub mod write;
