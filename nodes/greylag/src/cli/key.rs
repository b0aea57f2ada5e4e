//! `greylag key`: API keys. A key is printed once, when it is created; the mesh stores only the hash of its secret.

use std::process::ExitCode;

use anyhow::bail;
use clap::{Args, Subcommand};
use greylag_client::Connection;
use greylag_protocol::{
    admin::KeyInfo,
    state::{Network, Scope},
    statement::{AdminCall, AdminReply},
};

use super::{
    connect::Target,
    principal::{Named, Traits},
    terminal::{TextTable, print_line, print_message},
    token::{unix_ms, used},
};

#[derive(Debug, Args)]
pub struct KeyArgs {
    #[command(subcommand)]
    command: KeyCommand,
}

#[derive(Debug, Subcommand)]
enum KeyCommand {
    /// Create a key and print it once
    Create {
        /// The principal: `user:ada`, `agent:planner`, `machine:backup`
        principal: Named,
        #[command(flatten)]
        traits: Box<Traits>,
        /// What the key may be used for: query, describe, manage, metrics; can be repeated
        #[arg(long = "scope", required = true)]
        scopes: Vec<Scope>,
        /// Networks from which the key may be used, such as `10.0.0.0/8`; any by default
        #[arg(long = "from")]
        networks: Vec<Network>,
        /// Seconds until the key expires; never by default
        #[arg(long)]
        ttl: Option<u64>,
        #[command(flatten)]
        target: Target,
    },
    /// List API keys, without their secrets
    List {
        /// Include revoked and expired keys
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Revoke a key immediately, and stop everything that uses it
    Revoke {
        /// Id of the key: its second part
        id: String,
        #[command(flatten)]
        target: Target,
    },
}

pub async fn run(args: KeyArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        KeyCommand::Create { principal, traits, scopes, networks, ttl, target } => {
            let principal = traits.principal(principal);
            let call = AdminCall::CreateKey { principal, scopes, networks, ttl_secs: ttl };
            match target.connect().await?.admin(&call).await? {
                AdminReply::Key { id, key } => {
                    print_line!("{key}");
                    print_message!("key {id}: it will not be shown again");
                }
                other => bail!("unexpected reply: {other:?}"),
            }
        }
        KeyCommand::List { all, target } => list(&target.connect().await?, all).await?,
        KeyCommand::Revoke { id, target } => {
            target.connect().await?.admin(&AdminCall::RevokeKey { id }).await?;
            print_line!("revoked");
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(connection: &Connection, all: bool) -> anyhow::Result<()> {
    let now = unix_ms();
    let is_good = |key: &KeyInfo| key.revoked_unix_ms.is_none() && key.expires_unix_ms.is_none_or(|at| at > now);
    let mut table = TextTable::new(["id", "principal", "roles", "scopes", "from", "state", "last used"]);
    let mut after: Option<String> = None;
    loop {
        let AdminReply::Keys { keys, more } = connection.admin(&AdminCall::ListKeys { after: after.clone() }).await?
        else {
            bail!("unexpected reply");
        };
        for key in keys.iter().filter(|key| all || is_good(key)) {
            table.add_row(row(key, now));
        }
        let last = keys.last().map(|key| key.id.clone());
        // Stops if the server repeats the last page.
        if !more || last.is_none() || last == after {
            break;
        }
        after = last;
    }
    print_line!("{table}");
    Ok(())
}

fn row(key: &KeyInfo, now: u64) -> [String; 7] {
    let state = match (key.revoked_unix_ms, key.expires_unix_ms) {
        (Some(_), _) => "revoked".to_owned(),
        (None, Some(at)) if at <= now => "expired".to_owned(),
        (None, Some(at)) => format!("good for {} s", (at - now) / 1000),
        (None, None) => "good".to_owned(),
    };
    let scopes = key.scopes.iter().map(|scope| scope.as_str()).collect::<Vec<_>>().join(", ");
    let networks = key.networks.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let used = used(key.last_used_unix_ms, now);
    let from = if networks.is_empty() { "anywhere".to_owned() } else { networks };
    [key.id.clone(), Named::show(&key.principal), key.principal.roles.join(", "), scopes, from, state, used]
}
