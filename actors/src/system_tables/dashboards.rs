//! Makes the rows of `system.dashboards`.
//!
//! INVARIANT: a panel is shown only to readers who may know of every table and column that its query names.

use std::sync::LazyLock;

use arrow::array::RecordBatch;
use greylag_config::read_mesh_dashboard;
use greylag_protocol::{
    Result,
    messages::control::TableName,
    principal::Principal,
    sql::Tokens,
    state::{ControlState, Dashboard, Panel},
};

use super::known::Known;
use crate::system_catalog::{
    catalog::{DASHBOARDS, DashboardsRow},
    system_table,
};

/// The dashboard that every mesh has. No coordinator has planned its queries, so their tables are found in their text.
static BUILT_IN: LazyLock<Option<Dashboard>> = LazyLock::new(|| {
    let mut dashboard = read_mesh_dashboard().ok()?;
    for panel in &mut dashboard.panels {
        let find_table = |name: &str| name.strip_prefix("system.").map(system_table);
        panel.tables = Tokens::of(&panel.sql).filter_map(|(token, ..)| find_table(token.name()?)).collect();
    }
    Some(dashboard)
});

pub fn list_panels(state: &ControlState, known: &Known, reader: &Principal) -> Result<RecordBatch> {
    let mut rows = Vec::new();
    for (dashboard, version) in list_dashboards(state) {
        let shown = dashboard.panels.iter().filter(|panel| may_show(panel, known, reader));
        for (position, panel) in (1..).zip(shown) {
            rows.push(DashboardsRow {
                name: dashboard.name.clone(),
                version,
                title: dashboard.title.clone(),
                description: dashboard.description.clone(),
                position,
                panel: panel.title.clone(),
                chart: panel.chart.as_str(),
                width: panel.width,
                sql: panel.sql.clone(),
            });
        }
    }
    DASHBOARDS.build_batch(rows)
}

/// Lists the dashboards with their versions. The built-in one has version 0, unless a declared one replaces it.
pub fn list_dashboards(state: &ControlState) -> Vec<(&Dashboard, u64)> {
    let declared = &state.metadata.dashboards;
    let mut dashboards = Vec::new();
    if let Some(built_in) = BUILT_IN.as_ref()
        && !declared.contains_key(&built_in.name)
    {
        dashboards.push((built_in, 0));
    }
    dashboards.extend(declared.values().map(|stored| (&stored.value, stored.version)));
    dashboards
}

/// Whether the reader may see a panel and its query.
pub fn may_show(panel: &Panel, known: &Known, reader: &Principal) -> bool {
    // Administrators can export the panel anyway, and have to see that its table is gone.
    if reader.is_admin() {
        return true;
    }
    let sql = panel.sql.to_lowercase();
    let is_known = |name: &TableName| {
        let mut tables = known.tables.iter().chain(&known.composite_types);
        let Some(table) = tables.find(|table| table.name == *name) else { return false };
        table.visibility.hidden.iter().all(|column| !sql.contains(&column.to_lowercase()))
    };
    panel.tables.iter().all(is_known)
}
