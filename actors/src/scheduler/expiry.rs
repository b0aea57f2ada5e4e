//! Has the replaced files of written tables deleted when their retention ends, whether or not another write follows.
//!
//! One coordinator does this for the whole mesh. It keeps nothing: its successor visits each table once, and the edge
//! tells when to come back.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_protocol::{
    messages::{table_step::TableStep, write::WriteStep},
    name::TableName,
    state::{ControlState, FOLLOWED_RETENTION_MAX, Role},
};
use tokio::time::{Instant, sleep};

use super::table::StoredTable;
use crate::NodeCtx;

/// How often the loop looks for tables that are due.
const TICK: Duration = Duration::from_secs(1);
/// The longest time between two visits of a table. The files of abandoned writes are found in this way.
const PAUSE_MAX: Duration = Duration::from_secs(6 * 60 * 60);
/// The longest wait after a visit has failed.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// A table is visited at most so often within its retention, however many versions it gets.
const VISITS_MAX: u32 = 10;

/// A table whose files expire.
struct Expiring {
    table: TableName,
    /// The oldest version that has to stay, whatever its age. It is `u64::MAX` if only the latest one has to.
    published: u64,
    retention: Duration,
    /// Whether statements write it. It is then named by its folder, and `published` is the run of that version.
    is_written: bool,
}

/// The next visit of a table.
struct Visit {
    published: u64,
    due: Instant,
}

/// Runs until the mesh has closed.
pub async fn expire_files(ctx: Arc<NodeCtx>) {
    let mut states = ctx.mesh.watch();
    let mut visits: BTreeMap<TableName, Visit> = BTreeMap::new();
    loop {
        let state = states.borrow_and_update().clone();
        let is_in_charge =
            state.has_writable_source() && state.live_holders(&Role::Coordinator).first() == Some(&ctx.node);
        let tables = if is_in_charge { list_expiring(&state) } else { Vec::new() };
        let names: BTreeSet<&TableName> = tables.iter().map(|expiring| &expiring.table).collect();
        visits.retain(|table, _| names.contains(table));
        // Runs and writes do not raise the epoch, so the coordinator in charge has to look for them.
        if !is_in_charge && states.changed().await.is_err() {
            return;
        }
        for expiring in &tables {
            let now = Instant::now();
            let retention = expiring.retention.min(PAUSE_MAX);
            let first = Visit { published: expiring.published, due: now + retention.min(RETRY_MAX) };
            let visit = visits.entry(expiring.table.clone()).or_insert(first);
            if visit.published != expiring.published {
                *visit = Visit { published: expiring.published, due: visit.due.min(now + retention) };
            }
            // A commit that has waited for its edge for a day still needs its staged files.
            if visit.due <= now && !state.written.is_locked(&expiring.table.table) {
                let pause = visit_table(&ctx, expiring).await;
                visit.due = Instant::now() + pause;
            }
        }
        sleep(TICK).await;
    }
}

/// Returns the time until the next visit.
async fn visit_table(ctx: &NodeCtx, expiring: &Expiring) -> Duration {
    let Expiring { table, published, retention, is_written } = expiring;
    let step = match is_written {
        true => WriteStep::Table(TableStep::Expire { run: *published }),
        false => WriteStep::Expire { published: *published },
    };
    match (StoredTable { ctx, name: table }).expire(step).await {
        Ok(next) => next.map_or(PAUSE_MAX, |next| next.max(*retention / VISITS_MAX).min(PAUSE_MAX)),
        Err(error) => {
            tracing::debug!(%table, %error, "expired files could not be deleted");
            RETRY_MAX.min(*retention)
        }
    }
}

/// The edges of the table of memories clean that themselves.
fn list_expiring(state: &ControlState) -> Vec<Expiring> {
    let describe = |table: TableName, published: u64, is_written: bool| {
        let source = state.sources.values().find(|source| source.spec.name.as_str() == table.source)?;
        let retention = source.spec.find_retention().filter(|_| source.spec.is_writable())?;
        Some(Expiring { table, published, retention, is_written })
    };
    let of_views = state.schedules.iter().filter_map(|(subject, schedule)| {
        let published = schedule.published.as_ref().map_or(u64::MAX, |published| published.stored.number);
        let view = state.find_materialized(subject)?;
        let mut expiring = describe(view.name_storage()?, published, false)?;
        if view.find_follower().is_some() {
            expiring.retention = expiring.retention.min(FOLLOWED_RETENTION_MAX);
        }
        Some(expiring)
    });
    let in_use = state.written.folders.iter().filter(|(_, folder)| folder.expires_unix_ms.is_none());
    let of_statements = in_use.filter_map(|(name, folder)| {
        describe(
            TableName { source: folder.source.clone(), schema: String::new(), table: name.clone() },
            folder.run,
            true,
        )
    });
    of_views.chain(of_statements).collect()
}
