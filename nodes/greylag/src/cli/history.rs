//! `greylag history KIND NAME`: who changed a declared resource, when and how. `greylag rollback` takes a change back.

use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;
use greylag_client::Connection;
use greylag_protocol::{
    state::{History, ResourceId, utc_text},
    statement::{AdminCall, AdminReply},
};

use super::{
    apply::{difference, lines},
    connect::Target,
    terminal::print_line,
};

#[derive(Debug, Args)]
pub struct HistoryArgs {
    #[command(flatten)]
    resource: Named,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub struct RollbackArgs {
    #[command(flatten)]
    resource: Named,
    /// Number of the change whose content is to be restored; the one before the last if absent
    #[arg(long)]
    to: Option<u64>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Named {
    /// source, policy, tag, attribute, governance, quota or view
    kind: String,
    /// Name of the resource; for a quota `ORGANISATION/PERIOD`
    #[arg(default_value = "")]
    name: String,
}

async fn changes(connection: &Connection, named: &Named) -> anyhow::Result<(ResourceId, History)> {
    let id = ResourceId::named(&named.kind, &named.name)?;
    match connection.admin(&AdminCall::ListHistory { of: id.clone() }).await? {
        AdminReply::History(changes) if changes.is_empty() => bail!("no change of {id} is recorded"),
        AdminReply::History(changes) => Ok((id, changes)),
        other => bail!("unexpected reply: {other:?}"),
    }
}

pub async fn history(args: HistoryArgs) -> anyhow::Result<ExitCode> {
    let (_, changes) = changes(&args.target.connect().await?, &args.resource).await?;
    let mut before = Vec::new();
    for (number, change) in changes {
        let after = change.resource.as_ref().map(lines).transpose()?.unwrap_or_default();
        match change.by.as_str() {
            "" => print_line!("{number}  before the first recorded change"),
            by => print_line!("{number}  {} by {by}", utc_text(change.at_unix_ms)),
        }
        if change.resource.is_none() {
            print_line!("  deleted");
        } else {
            difference(&before, &after).iter().for_each(|line| print_line!("  {line}"));
        }
        before = after;
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn rollback(args: RollbackArgs) -> anyhow::Result<ExitCode> {
    let connection = args.target.connect().await?;
    let (id, changes) = changes(&connection, &args.resource).await?;
    let number = match args.to {
        Some(number) => number,
        None => *changes.keys().nth_back(1).with_context(|| format!("only one state of {id} is recorded"))?,
    };
    let change = changes.get(&number).with_context(|| format!("{id} has no recorded change {number}"))?;
    match &change.resource {
        Some(resource) => connection.admin(&AdminCall::put(resource.clone())).await?,
        None => connection.admin(&AdminCall::DeleteResource { id: id.clone() }).await?,
    };
    print_line!("{id}: as after change {number}");
    Ok(ExitCode::SUCCESS)
}
