//! Once all statements have ended, nothing of them is left: no actor, permit, buffer or memory on a node, and no
//! connection or snapshot at a source.

use std::rc::Rc;

use greylag_actors::Node;

use super::{Check, violate};
use crate::world::{machine::Machine, source::Sources};

const NAME: &str = "nothing-left";
/// The mesh's own pings use it.
const STREAMS: &str = "limits.peer_streams_max";

pub fn check_idle(machines: &[Rc<Machine>], sources: &Sources) -> Check {
    for machine in machines {
        let memory = Some(machine.measure_query_memory()).filter(|bytes| *bytes > 0);
        let memory = memory.map(|bytes| format!("{bytes} bytes of the queries' memory"));
        if let Some(left) = machine.inspect(find_leftover).flatten().or(memory) {
            return violate(NAME, format!("{} still has {left}", machine.spec.name));
        }
    }
    match sources.values().find(|source| source.is_in_use()) {
        Some(source) => violate(NAME, format!("`{}` still has a sub-query or a snapshot", source.spec.name)),
        None => Ok(()),
    }
}

fn find_leftover(node: &Node) -> Option<String> {
    let ctx = node.ctx();
    let actor = ctx.tree().snapshot().into_iter().find(|actor| actor.name.starts_with("query/"));
    let bound = ctx.bounds.rows(ctx.node).into_iter().find(|bound| bound.used > 0 && bound.name != STREAMS);
    let bound = bound.map(|bound| format!("{} of `{}` in use", bound.used, bound.name));
    actor.map(|actor| format!("the actor `{}`", actor.name)).or(bound)
}
