//! A term has one leader, by what any node has ever believed. openraft orders votes by term and then by node id, so a
//! higher id may depose that leader without a new term. A lower one never may.

use std::collections::BTreeSet;

use greylag_protocol::NodeId;

use super::{Check, violate};

#[derive(Debug, Default)]
pub struct Leaders(BTreeSet<(u64, NodeId)>);

impl Leaders {
    pub fn check_leader(&mut self, term: u64, leader: NodeId) -> Check {
        let is_new = self.0.insert((term, leader));
        match self.0.range((term, leader)..).nth(1).filter(|(other_term, _)| is_new && *other_term == term) {
            Some((_, known)) => violate("one-leader", format!("{leader} leads in term {term}, which {known} has won")),
            None => Ok(()),
        }
    }

    pub fn knows_leader(&self, term: u64, leader: NodeId) -> bool {
        self.0.contains(&(term, leader))
    }
}
