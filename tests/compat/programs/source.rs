//! A program written against the client library of c2e87b9, with its paths and names.

#![allow(deprecated, reason = "that is what it tests")]

use futures::TryStreamExt;
use greylag_gateways::{
    flight::{
        ADMIN_ACTION, RESUME_HEADER,
        address::DoorAddress,
        client::{Access, Answer, Client, Cookies},
        handle::JobHandle,
        roaming::{ROAMING_MAX, RoamingClient},
        session_proto::CLOSE_SESSION,
        status::{from_status, to_status},
    },
    tls::ClientTls,
};
use greylag_node::demo::first_integer;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    admin::{CheckBeside, ResourceId},
    prefix::Prefix,
    statement::{AdminCall, AdminReply, SessionOptions},
};

use super::Nodes;

async fn read_integer(Answer { batches, .. }: Answer) -> Result<Option<i64>> {
    Ok(first_integer(&batches.try_collect::<Vec<_>>().await?))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_of_the_first_release_compiles_and_runs() -> Result<()> {
    let nodes = Nodes::start(1).await;
    let access = Access { token: Some(nodes.token.clone()), tls: None::<ClientTls> };
    let options = SessionOptions { resumable: true, timeout: Some(10 * ROAMING_MAX), ..SessionOptions::default() };
    let mut client = Client::open(&DoorAddress::parse(&nodes.server, false)?, &access, Cookies::default()).await?;
    client.set_options(&options)?;
    assert_eq!(read_integer(client.fetch(&client.flight_info("SELECT 1").await?).await?).await?, Some(1));

    let roaming = RoamingClient::connect_as(vec![nodes.server.clone()], access, options).await?;
    assert_eq!(read_integer(roaming.query("SELECT count(door) FROM system.nodes").await?).await?, Some(1));
    let job: JobHandle = roaming.submit("SELECT 7").await?.to_string().parse()?;
    while roaming.poll(&job).await?.is_none() {}
    assert_eq!(read_integer(roaming.results(&job).await?).await?, Some(7));
    assert!(roaming.cancel_job(&job).await?);

    let (id, text) = ("p".to_owned(), "permit (principal, action, resource);".to_owned());
    let check = AdminCall::CheckPolicy { id: id.clone(), text: text.clone(), beside: CheckBeside::default() };
    assert!(matches!(roaming.admin(&check).await?, AdminReply::Fits { .. }));
    roaming.admin(&AdminCall::PutPolicy { id: id.clone(), text, expect_version: Some(0) }).await?;
    let shown = client.admin(&AdminCall::ShowResource { of: ResourceId::Policy(id) }).await?;
    assert!(matches!(shown, AdminReply::Resource(Some(_))));

    let full = from_status(&to_status(&MeshError::new(ErrorCode::DoorFull, "full")));
    assert!(matches!(full.code, ErrorCode::DoorFull) && Prefix::default().is_empty());
    assert_eq!([ADMIN_ACTION, RESUME_HEADER, CLOSE_SESSION], ["greylag.admin", "greylag-resume", "CloseSession"]);
    Ok(())
}
