//! `greylag token`: join tokens for nodes, bearer tokens for people and programs. A token is printed once; the mesh
//! lists its id and principal, so that it can be revoked.

use std::{
    process::ExitCode,
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::bail;
use clap::{ArgGroup, Args, Subcommand};
use greylag_client::Connection;
use greylag_gateways::bearer;
use greylag_protocol::{
    duration::DAY,
    state::{Allowed, AllowedRoles},
    statement::{AdminCall, AdminReply, JoinTokenInfo},
};

use super::{
    connect::Target,
    principal::{Named, Traits},
    terminal::{TextTable, print_line, print_message},
};

#[derive(Debug, Args)]
pub struct TokenArgs {
    #[command(subcommand)]
    command: TokenCommand,
}

#[derive(Debug, Subcommand)]
enum TokenCommand {
    /// Create a token with which nodes join the mesh
    Create {
        /// Number of nodes that may join with it
        #[arg(long, default_value_t = 1)]
        uses: u32,
        /// Seconds until it expires
        #[arg(long, default_value_t = 3600)]
        ttl: u64,
        /// Roles that those nodes may take: `coordinator`, `policy`, `edge`, `edge:SOURCE`, `voter`; can be repeated;
        /// all by default. `worker` alone admits nodes that only compute
        #[arg(long = "role")]
        roles: Vec<Allowed>,
        #[command(flatten)]
        target: Target,
    },
    /// List join tokens, without their secrets (for bearer tokens: `greylag token bearer --list`)
    List {
        #[command(flatten)]
        target: Target,
    },
    /// Revoke a join token (for a bearer token: `greylag token bearer --revoke ID`)
    Revoke {
        /// Id of the token: its third part
        id: String,
        #[command(flatten)]
        target: Target,
    },
    /// Create a token with which a principal runs statements, or list or revoke such tokens
    #[command(group = ArgGroup::new("what").required(true).args(["subject", "list", "revoke"]))]
    Bearer {
        /// The principal: `user:ada` or `ada`, `agent:planner`, `machine:backup`
        subject: Option<Named>,
        /// List valid bearer tokens
        #[arg(long)]
        list: bool,
        /// With --list: include revoked and expired tokens
        #[arg(long, requires = "list")]
        all: bool,
        /// Revoke a bearer token immediately, by its id or the token itself. Also stops everything that uses it and
        /// revokes what was created with it
        #[arg(long, value_name = "ID")]
        revoke: Option<String>,
        #[command(flatten)]
        traits: Box<Traits>,
        /// Seconds until it expires
        #[arg(long, default_value_t = DAY.as_secs())]
        ttl: u64,
        #[command(flatten)]
        target: Target,
    },
}

pub async fn run(args: TokenArgs) -> anyhow::Result<ExitCode> {
    let (target, call) = match args.command {
        TokenCommand::Create { uses, ttl, roles, target } => {
            let allowed = (!roles.is_empty()).then(|| roles.into_iter().collect());
            (target, AdminCall::CreateJoinToken { uses, ttl_secs: ttl, allowed })
        }
        TokenCommand::List { target } => (target, AdminCall::ListJoinTokens),
        TokenCommand::Revoke { id, target } => (target, AdminCall::RevokeJoinToken { id }),
        TokenCommand::Bearer { subject: Some(subject), traits, ttl, target, .. } => {
            (target, AdminCall::IssueBearer { principal: traits.principal(subject), ttl_secs: ttl })
        }
        TokenCommand::Bearer { revoke: Some(named), target, .. } => {
            let id = bearer::stated_id(&named).unwrap_or(named);
            (target, AdminCall::RevokeBearer { id })
        }
        TokenCommand::Bearer { all, target, .. } => {
            list_bearers(&target.connect().await?, all).await?;
            return Ok(ExitCode::SUCCESS);
        }
    };
    match target.connect().await?.admin(&call).await? {
        AdminReply::Token { token } => {
            print_line!("{token}");
            if let Some(id) = bearer::stated_id(&token) {
                print_message!("to revoke it: `greylag token bearer --revoke {id}`");
            }
        }
        AdminReply::Tokens(tokens) => list(&tokens),
        _ => print_line!("done"),
    }
    Ok(ExitCode::SUCCESS)
}

/// This machine's clock.
pub(super) fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

fn list(tokens: &[JoinTokenInfo]) {
    let now = unix_ms();
    let mut table = TextTable::new(["id", "uses left", "expires in", "roles"]);
    for token in tokens {
        let expires = match token.expires_unix_ms {
            u64::MAX => "never".to_owned(),
            at if at <= now => "expired".to_owned(),
            at => format!("{} s", (at - now) / 1000),
        };
        table.add_row([token.id.clone(), token.uses_left.to_string(), expires, names(&token.allowed)]);
    }
    print_line!("{table}");
}

async fn list_bearers(connection: &Connection, all: bool) -> anyhow::Result<()> {
    let now = unix_ms();
    let mut table = TextTable::new(["id", "principal", "roles", "made by", "state", "last used"]);
    let mut after: Option<String> = None;
    loop {
        let call = AdminCall::ListBearers { after: after.clone() };
        let AdminReply::Bearers { tokens, more } = connection.admin(&call).await? else {
            bail!("unexpected reply");
        };
        for token in &tokens {
            let state = match token.revoked_unix_ms {
                Some(_) => "revoked".to_owned(),
                None if token.expires_unix_ms <= now => "expired".to_owned(),
                None => format!("good for {} s", (token.expires_unix_ms - now) / 1000),
            };
            if all || state.starts_with("good") {
                let (who, roles) = (Named::show(&token.principal), token.principal.roles.join(", "));
                table.add_row([
                    token.id.clone(),
                    who,
                    roles,
                    token.created_by.clone(),
                    state,
                    used(token.last_used_unix_ms, now),
                ]);
            }
        }
        let last = tokens.last().map(|token| token.id.clone());
        // Stops if the server repeats the last page.
        if !more || last.is_none() || last == after {
            break;
        }
        after = last;
    }
    print_line!("{table}");
    Ok(())
}

/// When a credential was last used.
pub(super) fn used(last_used_unix_ms: Option<u64>, now: u64) -> String {
    last_used_unix_ms.map_or("never".to_owned(), |at| format!("{} s ago", now.saturating_sub(at) / 1000))
}

fn names(allowed: &AllowedRoles) -> String {
    match allowed {
        None => "all".to_owned(),
        Some(roles) => roles.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
    }
}
