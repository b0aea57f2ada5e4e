//! No two nodes lead in one term, by what any node has ever believed.

use std::collections::BTreeMap;

use greylag_protocol::NodeId;

use super::{Check, violate};

#[derive(Debug, Default)]
pub struct Leaders(BTreeMap<u64, NodeId>);

impl Leaders {
    pub fn check_leader(&mut self, term: u64, leader: NodeId) -> Check {
        match *self.0.entry(term).or_insert(leader) {
            known if known == leader => Ok(()),
            known => violate("one-leader", format!("{known} and {leader} have both led in term {term}")),
        }
    }

    pub fn knows_term(&self, term: u64) -> bool {
        self.0.contains_key(&term)
    }
}
