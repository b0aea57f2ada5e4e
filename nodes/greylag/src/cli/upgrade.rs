//! `greylag upgrade`: shows how far a rolling upgrade has come, and completes it.

use std::{process::ExitCode, sync::Arc};

use anyhow::bail;
use arrow::array::{ArrayRef, BooleanArray, RecordBatch, StringArray, UInt32Array};
use clap::{Args, Subcommand};
use futures::{StreamExt, stream};
use greylag_protocol::{
    admin::LevelOverview,
    level::{Level, Release},
    statement::{AdminCall, AdminReply},
};

use super::{
    connect::Target,
    render::{self, Format},
    terminal::print_line,
};

#[derive(Debug, Args)]
pub struct UpgradeArgs {
    #[command(subcommand)]
    command: UpgradeCommand,
}

#[derive(Debug, Subcommand)]
enum UpgradeCommand {
    /// Show the mesh's protocol level, the release of each node, and the next step
    Status {
        #[arg(long, value_enum, default_value = "table")]
        format: Format,
        #[command(flatten)]
        target: Target,
    },
    /// Raise the mesh's protocol level once its nodes run the new release. After this they cannot go back
    Finalize {
        /// The level; the newest that a node supports if absent
        #[arg(long)]
        to: Option<u32>,
        #[command(flatten)]
        target: Target,
    },
    /// Give memories that were stored before protocol level 10 to the subjects of an issuer
    Memories {
        /// The issuer, as in the node's configuration
        #[arg(long)]
        issuer: String,
        /// The ids whose memories move; by default all for which the mesh has issued no key or token
        ids: Vec<String>,
        #[command(flatten)]
        target: Target,
    },
}

pub async fn run(args: UpgradeArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        UpgradeCommand::Status { format, target } => {
            let levels = request_levels(&target, &AdminCall::DescribeLevels).await?;
            if format == Format::Table {
                print_line!("{}", explain_next_step(&levels));
            }
            let rows = tabulate_releases(&levels)?;
            render::write(format, rows.schema(), stream::iter([Ok(rows)]).boxed(), &mut std::io::stdout()).await?;
        }
        UpgradeCommand::Memories { issuer, ids, target } => {
            let connection = target.connect().await?;
            match connection.admin(&AdminCall::ReassignMemories { issuer, ids }).await? {
                AdminReply::Reassigned { memories } => print_line!("{memories} memories have moved"),
                other => bail!("unexpected reply: {other:?}"),
            }
        }
        UpgradeCommand::Finalize { to, target } => {
            let levels = request_levels(&target, &AdminCall::RaiseLevel { to: to.map(Level) }).await?;
            print_line!("{}", explain_next_step(&levels));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn request_levels(target: &Target, call: &AdminCall) -> anyhow::Result<LevelOverview> {
    match target.connect().await?.admin(call).await? {
        AdminReply::Levels(levels) => Ok(levels),
        _ => bail!("unexpected reply to a request about protocol levels"),
    }
}

pub fn explain_next_step(LevelOverview { level, possible, newest, .. }: &LevelOverview) -> String {
    if level == newest {
        format!("the mesh is at protocol level {level}, the newest that it supports")
    } else if possible == newest {
        format!("the mesh is at protocol level {level}; `greylag upgrade finalize` raises it to {newest}")
    } else {
        format!("the mesh is at protocol level {level}; some nodes need a later release for level {newest}")
    }
}

fn tabulate_releases(LevelOverview { level, newest, members, .. }: &LevelOverview) -> anyhow::Result<RecordBatch> {
    let releases = || members.iter().map(|member| member.release.as_ref());
    let bound = |of: fn(&Release) -> Level| UInt32Array::from_iter(releases().map(|release| Some(of(release?).0)));
    let columns: [(&str, ArrayRef); 7] = [
        ("id", Arc::new(StringArray::from_iter_values(members.iter().map(|member| member.id.to_string())))),
        ("name", Arc::new(StringArray::from_iter_values(members.iter().map(|member| &member.name)))),
        ("release", Arc::new(StringArray::from_iter(releases().map(|release| Some(&release?.name))))),
        ("level_min", Arc::new(bound(|release| release.level_min))),
        ("level_max", Arc::new(bound(|release| release.level_max))),
        ("mesh_level", Arc::new(UInt32Array::from_value(level.0, members.len()))),
        ("ready", Arc::new(BooleanArray::from_iter(members.iter().map(|member| Some(member.ceiling >= *newest))))),
    ];
    Ok(RecordBatch::try_from_iter(columns)?)
}
