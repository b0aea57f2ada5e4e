//! What `greylag status` can say without running a statement: why there is no leader, and which members its server
//! reaches.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use greylag_protocol::admin::{MemberOverview, MeshOverview};

/// The voters that the server reaches, including itself, and all voters.
fn count_voters(mesh: &MeshOverview) -> (usize, usize) {
    let voters = mesh.members.iter().filter(|member| member.voter);
    (voters.clone().filter(|voter| voter.link_error.is_none()).count(), voters.count())
}

pub fn lacks_majority(mesh: &MeshOverview) -> bool {
    let (reached, voters) = count_voters(mesh);
    mesh.leader.is_none() && reached * 2 <= voters
}

/// Why there is no leader and what to do; `None` if there is one.
pub fn explain_missing_leader(mesh: &MeshOverview) -> Option<String> {
    let (node, (reached, voters)) = (mesh.node, count_voters(mesh));
    if lacks_majority(mesh) {
        let needed = voters / 2 + 1;
        return Some(format!(
            "no majority: {node} reaches {reached} of {voters} voters, and {needed} are needed for any change.\n  \
             Start the missing voters, or correct the network, the clocks or `seeds`.\n  \
             If they are lost for good, stop all nodes and run `greylag node recover`\n  \
             at one voter (docs/operations.md)."
        ));
    }
    mesh.leader.is_none().then(|| {
        format!(
            "no leader has replied, although {node} reaches {reached} of {voters} voters.\n  \
             An election takes seconds; if this lasts, check their disks and logs."
        )
    })
}

/// One line for each member that the server does not reach.
pub fn list_missing_links(mesh: &MeshOverview) -> impl Iterator<Item = String> {
    mesh.members.iter().filter_map(|MemberOverview { id, name, address, link_error, .. }| {
        Some(format!("node {name} ({id}) at {address}: {}", link_error.as_ref()?))
    })
}

pub fn tabulate_members(mesh: &MeshOverview) -> anyhow::Result<RecordBatch> {
    let column = |value: &dyn Fn(&MemberOverview) -> String| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(mesh.members.iter().map(value)))
    };
    let status = |member: &MemberOverview| match member.link_error {
        Some(_) => "unreachable".to_owned(),
        None => format!("{:?}", member.status).to_lowercase(),
    };
    let raft = |member: &MemberOverview| match member.voter {
        _ if mesh.leader == Some(member.id) => "leader".to_owned(),
        true => "voter".to_owned(),
        false => "learner".to_owned(),
    };
    Ok(RecordBatch::try_from_iter([
        ("id", column(&|member| member.id.to_string())),
        ("name", column(&|member| member.name.clone())),
        ("status", column(&status)),
        ("raft", column(&raft)),
        ("address", column(&|member| member.address.clone())),
        ("roles", column(&|member| member.roles.join(", "))),
    ])?)
}
