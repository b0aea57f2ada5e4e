//! `system.terms` and `system.dashboards`.
//!
//! INVARIANT: a panel is shown only to those who may know of every table and column that its query names.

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

use super::{
    cells::{Cell, batch},
    columns::{
        Column,
        Kind::{Count, Small, Text},
    },
    known::Known,
    system_table,
};

pub const TERMS: &[Column] =
    &[("name", Text, false), ("version", Count, false), ("definition", Text, false), ("owner", Text, true)];
pub const DASHBOARDS: &[Column] = &[
    ("name", Text, false),
    ("version", Count, false),
    ("title", Text, true),
    ("description", Text, true),
    ("position", Small, false),
    ("panel", Text, false),
    ("chart", Text, false),
    ("width", Small, false),
    ("sql", Text, false),
];

static SHIPPED: LazyLock<Option<Dashboard>> = LazyLock::new(|| {
    let mut dashboard = read_mesh_dashboard().ok()?;
    for panel in &mut dashboard.panels {
        let find_table = |name: &str| name.strip_prefix("system.").map(system_table);
        panel.tables = Tokens::of(&panel.sql).filter_map(|(token, ..)| find_table(token.name()?)).collect();
    }
    Some(dashboard)
});

pub fn list_terms(state: &ControlState) -> Result<RecordBatch> {
    let rows = state.metadata.terms.iter().map(|(name, term)| {
        vec![
            name.clone().into(),
            term.version.into(),
            term.value.definition.clone().into(),
            term.value.owner.clone().into(),
        ]
    });
    batch("terms", rows)
}

/// With their versions: 0 for the shipped one, which a declared one of its name replaces.
pub fn list_dashboards(state: &ControlState) -> impl Iterator<Item = (&Dashboard, u64)> {
    let declared = &state.metadata.dashboards;
    let shipped = SHIPPED.iter().filter(|shipped| !declared.contains_key(&shipped.name)).map(|shipped| (shipped, 0));
    shipped.chain(declared.values().map(|dashboard| (&dashboard.value, dashboard.version)))
}

pub fn may_show(panel: &Panel, known: &Known, reader: &Principal) -> bool {
    let sql = panel.sql.to_lowercase();
    let is_known = |name: &TableName| {
        let table = known.tables.iter().find(|table| table.name == *name);
        table.is_some_and(|table| table.visibility.hidden.iter().all(|column| !sql.contains(&column.to_lowercase())))
    };
    // Administrators can export it anyway, and have to see that its table is gone.
    reader.is_admin() || panel.tables.iter().all(is_known)
}

/// One row for each panel.
pub fn list_panels(state: &ControlState, known: &Known, reader: &Principal) -> Result<RecordBatch> {
    let mut rows: Vec<Vec<Cell>> = Vec::new();
    for (dashboard, version) in list_dashboards(state) {
        for (position, panel) in (1u32..).zip(dashboard.panels.iter().filter(|panel| may_show(panel, known, reader))) {
            rows.push(vec![
                dashboard.name.clone().into(),
                version.into(),
                dashboard.title.clone().into(),
                dashboard.description.clone().into(),
                position.into(),
                panel.title.clone().into(),
                panel.chart.as_str().into(),
                panel.width.into(),
                panel.sql.clone().into(),
            ]);
        }
    }
    batch("dashboards", rows)
}
