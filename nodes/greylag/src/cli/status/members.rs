//! The table of members that `greylag status` shows if its server runs no statements.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use greylag_protocol::admin::{MemberOverview, MeshOverview};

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
