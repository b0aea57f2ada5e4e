//! `greylag snapshot`: backs up the whole control state to a file, and restores a lost mesh from it.

use std::{
    fs::OpenOptions,
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use greylag_client::Connection;
use greylag_cluster::{
    cipher::{KEY_BYTES_MIN, decrypt_backup, encrypt_backup},
    state::Archive,
};
use greylag_protocol::{
    ErrorCode,
    statement::{AdminCall, AdminReply},
};
use greylag_server::{NodeSecrets, Secrets};

use super::{connect::Target, terminal::print_line};

/// Attempts to read all pieces of one snapshot while the state changes.
const TRIES_MAX: u32 = 10;

#[derive(Debug, Args)]
pub struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
}

#[derive(Debug, Subcommand)]
enum SnapshotCommand {
    /// Save a backup from which a lost mesh can be restored: sources, role assignments, tokens, registers and
    /// membership, but no data of the sources. It contains private keys and the secrets of join tokens, so store it
    /// safely: whoever can read it controls the mesh. Only its owner can read the file (mode 0600)
    Save {
        /// Output file; must not exist yet
        file: PathBuf,
        /// Encrypt the file with the key in `env:NAME` or `file:/path`, of at least 16 bytes
        #[arg(long, value_name = "REFERENCE")]
        backup_key: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Restore a lost mesh from a backup. This prepares an empty data directory, from which you then start a node. The
    /// mesh has the same name and keys but only that node; the other nodes must join again
    Restore {
        file: PathBuf,
        /// Must be empty or not exist yet
        #[arg(long)]
        data_dir: PathBuf,
        /// The key of an encrypted backup: `env:NAME` or `file:/path`
        #[arg(long, value_name = "REFERENCE")]
        backup_key: Option<String>,
    },
}

pub async fn run(args: SnapshotArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        SnapshotCommand::Save { file, backup_key, target } => {
            save(&file, read_key(backup_key)?, &target.connect().await?).await?
        }
        SnapshotCommand::Restore { file, data_dir, backup_key } => {
            let bytes = std::fs::read(&file).with_context(|| format!("`{}`", file.display()))?;
            let bytes = decrypt_backup(read_key(backup_key)?.as_deref(), bytes)?;
            let restored = greylag_cluster::restore(&data_dir, &Archive::unpack(&bytes)?).await?;
            print_line!("mesh `{}` with {} sources is restored as {}", restored.mesh, restored.sources, restored.node);
            print_line!("start the node: `greylag node --config FILE --data-dir {}`", data_dir.display());
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn read_key(reference: Option<String>) -> anyhow::Result<Option<String>> {
    let key = reference.map(|reference| NodeSecrets.resolve(&reference)).transpose().context("--backup-key")?;
    if key.as_ref().is_some_and(|key| key.len() < KEY_BYTES_MIN) {
        bail!("the key of --backup-key must have at least {KEY_BYTES_MIN} bytes");
    }
    Ok(key)
}

async fn save(file: &Path, key: Option<String>, connection: &Connection) -> anyhow::Result<()> {
    // Creates the file before any secret is fetched.
    let mut out = OpenOptions::new().create_new(true).write(true).mode(0o600).open(file);
    let out = out.as_mut().map_err(|error| anyhow::anyhow!("`{}`: {error}", file.display()))?;
    let bytes = match fetch(connection).await {
        Ok(bytes) => bytes,
        Err(error) => {
            // An empty file would look like a snapshot.
            let _ = std::fs::remove_file(file);
            return Err(error);
        }
    };
    match key {
        Some(key) => out.write_all(&encrypt_backup(&key, bytes.clone())?)?,
        None => out.write_all(&bytes)?,
    }
    out.sync_all()?;
    match Archive::unpack(&bytes) {
        Ok(Archive { state, .. }) => {
            print_line!("saved epoch {}: {} sources, {} members", state.epoch, state.sources.len(), state.members.len())
        }
        Err(error) if error.code == ErrorCode::ProtocolVersion => {
            print_line!("saved {} bytes; restoring them takes the node's release or a later one", bytes.len())
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Reads all pieces of one snapshot, and starts again if the state changes in between.
async fn fetch(connection: &Connection) -> anyhow::Result<Vec<u8>> {
    for _ in 0..TRIES_MAX {
        let (mut all, mut known) = (Vec::new(), None);
        loop {
            let from = all.len() as u64;
            let reply = match connection.admin(&AdminCall::SaveBackup { from }).await {
                // Nodes of release 0.1.0 know only this call.
                Err(error) if error.code == ErrorCode::ProtocolVersion => {
                    connection.admin(&AdminCall::SaveSnapshot { from }).await?
                }
                reply => reply?,
            };
            let AdminReply::Snapshot { hex, bytes, digest } = reply else { bail!("unexpected reply") };
            if known.get_or_insert_with(|| digest.clone()) != &digest {
                break;
            }
            let piece = hex::decode(&hex).context("a piece of the snapshot cannot be read")?;
            let ends = piece.is_empty();
            all.extend(piece);
            if all.len() as u64 >= bytes {
                Archive::verify_digest(&all)?;
                return Ok(all);
            }
            if ends {
                bail!("the snapshot is incomplete");
            }
        }
    }
    bail!("the state changes faster than it can be read: try again")
}
