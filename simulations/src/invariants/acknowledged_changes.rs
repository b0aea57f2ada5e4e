//! No acknowledged change is lost, and none is applied twice. One client increments a register, and repeats each
//! request until it is acknowledged, so the register's value is known exactly.

use greylag_protocol::state::{ControlState, Resource};

use super::{Check, violate};

const NAME: &str = "acknowledged-changes";

pub fn check_counter(acknowledged: u64, value: Option<&str>) -> Check {
    match value.unwrap_or("0") {
        value if value == acknowledged.to_string() => Ok(()),
        value => violate(NAME, format!("{acknowledged} increments were acknowledged, but the register holds {value}")),
    }
}

pub fn check_resources(node: &str, state: &ControlState, acknowledged: &[Resource]) -> Check {
    match acknowledged.iter().find(|resource| state.resource(&resource.id()).is_none()) {
        Some(lost) => violate(NAME, format!("{} was acknowledged, but {node} does not have it", lost.id())),
        None => Ok(()),
    }
}
