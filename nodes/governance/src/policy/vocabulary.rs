//! The vocabulary of policies: entity types, actions, attributes, and the Cedar schema of one table.
//!
//! Every table has its own schema, in which the type `Row` has that table's columns as attributes; everything else is
//! the same in each. So a policy is checked against each table that it can reach, and only against those.
//!
//! | entity | is in | attributes |
//! |---|---|---|
//! | `User`, `Agent`, `Machine` | `Role`, `Group`, `Organisation` | [`PRINCIPAL`], the declared ones; all others are tags |
//! | `Row` | `Table`, `Schema`, `Source`, `Tag` | the table's columns |
//! | `Column` | `Table`, `Schema`, `Source`, `Tag` | `name`, `table`, `type` |
//! | `Table` | `Schema`, `Source`, `Tag` | `name`, `schema`, `source` |
//! | `Mesh::"mesh"` | | |
//! | `Managed` | `Organisation` | `kind`, `name` |

use std::{collections::BTreeMap, sync::LazyLock};

use cedar_policy::{EntityId, EntityTypeName, EntityUid, Schema};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::control::{Action, TableName},
    name,
    principal::{Principal, PrincipalKind},
    sql::writes::WriteAction,
    state::AttributeKind,
};
use serde_json::{Map, Value, json};

use super::{
    catalog::{ColumnFacts, TableFacts, ValueKind},
    deprecated::list_context_attributes,
};

/// Attributes of principals that policies may use by name, besides the built-in ones. A value of another kind counts as
/// missing.
pub type DeclaredAttributes = BTreeMap<String, AttributeKind>;

/// What a policy decides on: an action on a kind of resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    SelectRow,
    SelectColumn,
    DescribeTable,
    DescribeColumn,
    ExplainTable,
    ManageTable,
    ManageMesh,
}

impl Target {
    pub const ALL: [Target; 7] = [
        Target::SelectRow,
        Target::SelectColumn,
        Target::DescribeTable,
        Target::DescribeColumn,
        Target::ExplainTable,
        Target::ManageTable,
        Target::ManageMesh,
    ];

    pub const fn action(self) -> Action {
        match self {
            Target::SelectRow | Target::SelectColumn => Action::Select,
            Target::DescribeTable | Target::DescribeColumn => Action::Describe,
            Target::ExplainTable => Action::Explain,
            Target::ManageTable | Target::ManageMesh => Action::Manage,
        }
    }

    /// Cedar type of the resource.
    pub const fn resource_type(self) -> &'static str {
        match self {
            Target::SelectRow => "Row",
            Target::SelectColumn | Target::DescribeColumn => "Column",
            Target::DescribeTable | Target::ExplainTable | Target::ManageTable => "Table",
            Target::ManageMesh => "Mesh",
        }
    }
}

pub const fn action_name(action: Action) -> &'static str {
    action.as_str()
}

/// Group of `select`, `describe` and `explain`.
pub const READ: &str = "read";

/// The type of an organisation's resources and credentials.
pub const MANAGED: &str = "Managed";

/// The action of a tool that runs statements as a `User`.
pub const IMPERSONATE: &str = "impersonate";

/// Group of the actions that change a writable source.
pub const WRITE: &str = "write";

/// The attribute of principals that names who has assigned their id. A declared attribute of this name replaces it.
pub const ISSUER: &str = "issuer";
/// The attribute `issuer` has this value for the mesh's own principals.
pub const OWN_ISSUER: &str = "greylag";

/// Built-in attributes of principals: name, Cedar type, whether always present.
pub const PRINCIPAL: [(&str, &str, bool); 4] = [
    ("id", "String", true),
    ("organisation", "String", false),
    ("agent_id", "String", false),
    ("framework", "String", false),
];

/// What a caller may claim about itself, with its Cedar type: attributes of `context.claimed`, all optional.
pub const CLAIMED: [(&str, &str); 4] =
    [("agent_id", "String"), ("framework", "String"), ("request_id", "String"), ("priority", "Long")];

/// Cedar type of the person for whom an agent or machine acts, as attribute `acts_for`.
pub const ACTS_FOR: &str = "acts_for";

/// Whether a built-in attribute of principals has this name.
pub fn is_built_in(name: &str) -> bool {
    name == ACTS_FOR || PRINCIPAL.iter().any(|(built_in, _, _)| *built_in == name)
}

pub const fn principal_type(kind: PrincipalKind) -> &'static str {
    match kind {
        PrincipalKind::Person => "User",
        PrincipalKind::Agent => "Agent",
        PrincipalKind::Service => "Machine",
    }
}

/// The parts of the entity's name, if it has several.
pub fn find_shape(entity: &EntityUid) -> Option<&'static str> {
    match entity.type_name().to_string().as_str() {
        "Schema" => Some("source.schema"),
        "Table" => Some("source.schema.table"),
        "Column" => Some("source.schema.table.column"),
        _ => None,
    }
}

/// Checks the spelling of names in entities. Each name has exactly one spelling (see [`greylag_protocol::name`]): any
/// other matches nothing, so a forbid with it would forbid nothing. Such a policy is rejected, with the reason.
pub fn check_name(entity: &EntityUid) -> Result<(), String> {
    let (kind, id): (_, &str) = (entity.type_name(), entity.id().as_ref());
    let Some(shape) = find_shape(entity) else { return Ok(()) };
    let wrong = |why: &str| Err(format!("`{kind}::{id:?}` matches nothing: {why}"));
    match name::read(id) {
        Some(parts) if parts.len() == shape.split('.').count() => {
            let written = name::dotted(parts.iter().map(|part| &*part.text));
            if written == id { Ok(()) } else { wrong(&format!("the correct spelling is {written:?}")) }
        }
        _ => wrong(&format!(
            "it must have the form `{shape}`; a part with a dot in it needs quotes, as in \"pg.\\\"shop.eu\\\".prices\""
        )),
    }
}

/// The types of all entities, parsed once: a list of thousands of tables needs some for each.
static TYPES: LazyLock<BTreeMap<&'static str, EntityTypeName>> = LazyLock::new(|| {
    let names = [
        "Action",
        "Agent",
        "Column",
        "Group",
        "Machine",
        MANAGED,
        "Mesh",
        "Organisation",
        "Role",
        "Row",
        "Schema",
        "Source",
        "Table",
        "Tag",
        "User",
    ];
    names.into_iter().filter_map(|name| Some((name, name.parse().ok()?))).collect()
});

/// A Cedar entity of one of [`TYPES`].
pub fn uid(type_name: &str, id: &str) -> Result<EntityUid> {
    let type_name = TYPES.get(type_name).ok_or_else(|| MeshError::internal("invalid entity type name"))?;
    Ok(EntityUid::from_type_name_and_id(type_name.clone(), EntityId::new(id)))
}

pub fn principal_uid(principal: &Principal) -> Result<EntityUid> {
    uid(principal_type(principal.kind), &principal.id)
}

/// All ancestors of a target's resource.
pub fn ancestors(target: Target, table: &TableFacts, column: Option<&ColumnFacts>) -> Result<Vec<EntityUid>> {
    let TableName { source, schema, .. } = &table.name;
    if target == Target::ManageMesh {
        return Ok(vec![]);
    }
    let mut found = vec![uid("Source", source)?, uid("Schema", &name::dotted([&**source, schema]))?];
    if matches!(target, Target::SelectRow | Target::SelectColumn | Target::DescribeColumn) {
        found.push(uid("Table", &table.name.to_string())?);
    }
    let of_column = column.map(|c| &c.tags);
    let mut tags: Vec<&String> = table.tags.iter().chain(of_column.into_iter().flatten()).collect();
    tags.sort_unstable();
    tags.dedup();
    for tag in tags {
        found.push(uid("Tag", tag)?);
    }
    Ok(found)
}

/// The resource of a target: `Row::"row"` stands for any row.
pub fn resource_uid(target: Target, table: &TableName, column: Option<&str>) -> Result<EntityUid> {
    match target {
        Target::SelectRow => uid("Row", "row"),
        Target::SelectColumn | Target::DescribeColumn => uid("Column", &table.column(column.unwrap_or_default())),
        Target::DescribeTable | Target::ExplainTable | Target::ManageTable => uid("Table", &table.to_string()),
        Target::ManageMesh => uid("Mesh", "mesh"),
    }
}

/// The Cedar schema for checking policies about this table; `None`: about the mesh itself. That one has no actions on
/// rows, columns and tables, so that policies about them are not checked against a schema without columns.
pub fn schema(table: Option<&TableFacts>, declared: &DeclaredAttributes) -> Result<Schema> {
    build_schema(table, &[if table.is_some() { "Table" } else { "Mesh" }], &["manage"], declared)
}

pub fn build_management_schema(declared: &DeclaredAttributes) -> Result<Schema> {
    build_schema(None, &[MANAGED], &["manage"], declared)
}

pub fn build_impersonation_schema(declared: &DeclaredAttributes) -> Result<Schema> {
    build_schema(None, &["User"], &[IMPERSONATE], declared)
}

pub fn build_writing_schema(declared: &DeclaredAttributes) -> Result<Schema> {
    build_schema(None, &["Table", "Schema"], &WriteAction::ALL.map(WriteAction::as_str), declared)
}

/// Whether this is the name of an action that writes, or of their group.
pub fn is_writing(action: &str) -> bool {
    action == WRITE || WriteAction::ALL.iter().any(|known| known.as_str() == action)
}

/// Besides the actions that read, a schema has `other_actions`, on resources of `other_types`.
fn build_schema(
    table: Option<&TableFacts>,
    other_types: &[&str],
    other_actions: &[&str],
    declared: &DeclaredAttributes,
) -> Result<Schema> {
    let mut row = Map::new();
    for column in table.iter().flat_map(|table| &table.columns) {
        if let Some(kind) = column.kind {
            row.extend(
                column.list_names().map(|name| (name.to_owned(), attribute(column_type(kind), !column.nullable))),
            );
        }
    }
    let text = || attribute(json!({ "type": "String" }), true);
    let resource = |inside: Value, attributes: Value| json!({ "memberOfTypes": inside, "shape": { "type": "Record", "attributes": attributes } });
    let mut types = json!({
        "Role": {}, "Group": {}, "Organisation": {}, "Source": {}, "Tag": {}, "Mesh": {},
        "Schema": { "memberOfTypes": ["Source"] },
        "Table": resource(json!(["Schema", "Source", "Tag"]), json!({ "name": text(), "schema": text(), "source": text() })),
        "Column": resource(
            json!(["Table", "Schema", "Source", "Tag"]),
            json!({ "name": text(), "table": text(), "type": text() })
        ),
        "Row": resource(json!(["Table", "Schema", "Source", "Tag"]), Value::Object(row)),
        MANAGED: resource(json!(["Organisation"]), json!({ "kind": text(), "name": text() })),
    });
    for kind in [PrincipalKind::Person, PrincipalKind::Agent, PrincipalKind::Service] {
        types[principal_type(kind)] = principal_schema(declared);
    }
    let principals = json!(["User", "Agent", "Machine"]);
    let action = |group: Option<&str>, resources: &[&str]| {
        let groups: Vec<Value> = group.iter().map(|group| json!({ "id": group })).collect();
        let applies = json!({ "principalTypes": principals, "resourceTypes": resources, "context": context_type() });
        json!({ "memberOf": groups, "appliesTo": applies })
    };
    let of_table = |resources: &'static [&'static str]| if table.is_some() { resources } else { &[] };
    let mut actions = json!({
        READ: {},
        "select": action(Some(READ), of_table(&["Row", "Column"])),
        "describe": action(Some(READ), of_table(&["Table", "Column"])),
        "explain": action(Some(READ), of_table(&["Table"])),
    });
    for name in other_actions {
        let group = is_writing(name).then_some(WRITE);
        group.into_iter().for_each(|group| actions[group] = json!({}));
        actions[*name] = action(group, other_types);
    }
    Schema::from_json_value(json!({ "": { "entityTypes": types, "actions": actions } })).map_err(|e| {
        let name = table.map_or_else(|| "the mesh".to_owned(), |table| format!("table `{}`", table.name));
        MeshError::new(ErrorCode::InvalidPolicy, format!("{name} cannot be described to Cedar: {e}"))
    })
}

fn attribute(mut of_type: Value, required: bool) -> Value {
    of_type["required"] = json!(required);
    of_type
}

fn column_type(kind: ValueKind) -> Value {
    match kind {
        ValueKind::Bool => json!({ "type": "Boolean" }),
        ValueKind::Integer => json!({ "type": "Long" }),
        ValueKind::Text => json!({ "type": "String" }),
        ValueKind::Decimal => json!({ "type": "Extension", "name": "decimal" }),
        ValueKind::Instant => json!({ "type": "Extension", "name": "datetime" }),
    }
}

fn principal_schema(declared: &DeclaredAttributes) -> Value {
    let mut attributes = Map::new();
    attributes.insert(ISSUER.into(), attribute(json!({ "type": "String" }), true));
    for (name, kind) in declared {
        let of_type = match kind {
            AttributeKind::Text => json!({ "type": "String" }),
            AttributeKind::Integer => json!({ "type": "Long" }),
            AttributeKind::Bool => json!({ "type": "Boolean" }),
            AttributeKind::Texts => json!({ "type": "Set", "element": { "type": "String" } }),
        };
        attributes.insert(name.clone(), attribute(of_type, false));
    }
    for (name, of_type, always) in PRINCIPAL {
        attributes.insert(name.into(), attribute(json!({ "type": of_type }), always));
    }
    attributes.insert(ACTS_FOR.into(), attribute(json!({ "type": "Entity", "name": "User" }), false));
    json!({
        "memberOfTypes": ["Role", "Group", "Organisation"],
        "shape": { "type": "Record", "attributes": attributes },
        "tags": { "type": "String" },
    })
}

pub(super) fn context_type() -> Value {
    let always = |of_type: Value| attribute(of_type, true);
    let claimed = CLAIMED.map(|(name, of_type)| (name.to_owned(), attribute(json!({ "type": of_type }), false)));
    let claimed: Map<String, Value> = claimed.into_iter().collect();
    let mut context = json!({
        "type": "Record",
        "attributes": {
            "origin": always(json!({ "type": "String" })),
            "environment": always(json!({ "type": "String" })),
            "claimed": always(json!({ "type": "Record", "attributes": claimed })),
            "priority": always(json!({ "type": "Long" })),
            "now": always(json!({ "type": "Extension", "name": "datetime" })),
            "hour": always(json!({ "type": "Long" })),
            "minute": always(json!({ "type": "Long" })),
            "weekday": always(json!({ "type": "Long" })),
            "tables": always(json!({ "type": "Set", "element": { "type": "String" } })),
        },
    });
    for name in list_context_attributes() {
        context["attributes"][name] = attribute(json!({ "type": "String" }), false);
    }
    context
}
