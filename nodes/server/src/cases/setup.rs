//! Reads test cases and the files that they name, and builds the policy engine over their tables.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail};
use greylag_config::{
    parse_resources,
    yaml::{Node, parse_document},
};
use greylag_governance::policy::{
    Catalog, NamePattern, Policy, PolicyEngine, TableFacts, TablePattern, Tagging, parse_policies,
};
use greylag_protocol::{
    Epoch, MeshError,
    filter::FilterValue,
    messages::control::TableName,
    principal::{Principal, PrincipalKind, attribute},
    state::{GovernanceSettings, Resource, TagPlace},
};

use super::{
    document::{Case, Document, Kind, Person, Rows, Table},
    value,
};

/// Rows of one table.
const ROWS_MAX: usize = 100_000;

/// One row: a value for each column of its table, in the table's order.
pub type Row = Vec<Option<FilterValue>>;

/// Everything needed to judge cases.
pub struct Setup {
    pub engine: PolicyEngine,
    pub tables: BTreeMap<TableName, (TableFacts, Vec<Row>)>,
    pub settings: GovernanceSettings,
    pub principals: BTreeMap<String, Principal>,
    pub cases: Vec<Case>,
    /// The file's fields with their lines.
    pub outline: Node,
}

/// Returns the text of a file that the cases name.
pub type Read<'a> = &'a dyn Fn(&str) -> greylag_protocol::Result<String>;

/// Reads everything. A policy that does not fit a table is an error, as it is when a policy is stored. `declared` are
/// the mesh's own resources, if the cases are for a mesh.
pub fn load(text: &str, read: Read<'_>, declared: Vec<Resource>) -> anyhow::Result<Setup> {
    let (mut document, outline): (Document, Node) = parse_document(text).map_err(MeshError::invalid_resource)?;
    let mut policies = Vec::new();
    for (at, name) in document.policies.iter().enumerate() {
        let text = read(name).map_err(|e| locate_error(&outline, "policies", &at.to_string(), e.into()))?;
        policies.extend(parse_policies(&text).map_err(|e| in_file(name, e))?);
    }
    let mut resources: BTreeMap<String, Resource> = BTreeMap::new();
    let mut declare = |declared: Vec<Resource>| {
        resources.extend(declared.into_iter().map(|resource| (resource.id().to_string(), resource)));
    };
    declare(declared);
    for (at, name) in document.resources.iter().enumerate() {
        let text = read(name).map_err(|e| locate_error(&outline, "resources", &at.to_string(), e.into()))?;
        declare(parse_resources(&text, read).map_err(|e| in_file(name, e))?);
    }
    if let Some(documents) = &document.documents {
        declare(parse_resources(documents, read).map_err(|e| in_file("documents", e))?);
    }
    for resource in resources.into_values() {
        take(&mut document, &mut policies, resource)?;
    }
    let mut ids = BTreeSet::new();
    if let Some(twice) = policies.iter().find(|policy| !ids.insert(policy.id.clone())) {
        bail!("policy `{}` is defined twice", twice.id);
    }
    let tags = taggings(&document.tags)?;
    let mut catalog = Catalog::default();
    let mut tables = BTreeMap::new();
    for (name, table) in &document.tables {
        let locate = |error| locate_error(&outline, "tables", name, error);
        let name = table_name(name).map_err(locate)?;
        let (facts, rows) = read_table(read, &name, table, &tags).map_err(locate)?;
        catalog.insert(facts.clone());
        tables.insert(name, (facts, rows));
    }
    let engine = PolicyEngine::new(Epoch(0), policies, &catalog, document.attributes);
    engine.policies().iter().try_for_each(|policy| engine.check(policy).map(drop))?;
    let principals =
        document.principals.into_iter().map(|(id, person)| (id.clone(), make_principal(id, person))).collect();
    Ok(Setup {
        engine,
        tables,
        settings: document.settings.unwrap_or_default(),
        principals,
        cases: document.cases,
        outline,
    })
}

/// Adds line and field to an error about an entry of a top-level field.
pub fn locate_error(outline: &Node, field: &str, entry: &str, error: anyhow::Error) -> anyhow::Error {
    let place = outline.locate_message_in(field, entry, &format!("{error:#}"));
    error.context(place)
}

/// `source.schema.table`.
pub fn table_name(text: &str) -> anyhow::Result<TableName> {
    match text.splitn(3, '.').collect::<Vec<_>>()[..] {
        [source, schema, table] if ![source, schema, table].contains(&"") => {
            Ok(TableName { source: source.into(), schema: schema.into(), table: table.into() })
        }
        _ => bail!("`{text}` is not a table: `source.schema.table`"),
    }
}

/// Adds a declared resource.
fn take(document: &mut Document, policies: &mut Vec<Policy>, resource: Resource) -> anyhow::Result<()> {
    match resource {
        Resource::Policy { id, text } => policies.push(Policy::parse(&id, &text)?),
        Resource::Tag { tag, places } => {
            document.tags.insert(tag, places);
        }
        Resource::Attribute { name, kind } => {
            document.attributes.insert(name, kind);
        }
        Resource::Governance(settings) => document.settings = Some(*settings),
        // Policies do not depend on sources and quotas.
        _ => {}
    }
    Ok(())
}

fn taggings(tags: &BTreeMap<String, Vec<TagPlace>>) -> anyhow::Result<Vec<Tagging>> {
    let mut taggings = Vec::new();
    for (tag, place) in tags.iter().flat_map(|(tag, places)| places.iter().map(move |place| (tag, place))) {
        let tables = TablePattern::parse(&place.tables)
            .with_context(|| format!("tag `{tag}`: `{}` is not a table pattern", place.tables))?;
        taggings.push(Tagging { tag: tag.clone(), tables, columns: place.columns.as_deref().map(NamePattern::new) });
    }
    Ok(taggings)
}

fn read_table(
    read: Read<'_>,
    name: &TableName,
    table: &Table,
    tags: &[Tagging],
) -> anyhow::Result<(TableFacts, Vec<Row>)> {
    let fields = table.columns.iter().map(|(name, words)| value::parse_field(name, words));
    let fields = fields.collect::<anyhow::Result<Vec<_>>>()?;
    let facts = TableFacts::new(name.clone(), fields.iter(), tags);
    let named = match &table.rows {
        Rows::Here(rows) => rows.clone(),
        Rows::File(file) => csv(&read(file)?).with_context(|| format!("`{file}`"))?,
    };
    if named.len() > ROWS_MAX {
        bail!("{} rows exceed the limit of {ROWS_MAX}", named.len());
    }
    let mut rows = Vec::new();
    for (at, named) in named.iter().enumerate() {
        if let Some(unknown) = named.keys().find(|column| facts.column(column).is_none()) {
            bail!("row {}: the table has no column `{unknown}`", at + 1);
        }
        let mut row = Row::new();
        for column in &facts.columns {
            let given = named.get(&column.name).unwrap_or(&serde_json::Value::Null);
            let read = value::read(column.kind, given).with_context(|| format!("row {}, `{}`", at + 1, column.name))?;
            if read.is_none() && !column.nullable {
                bail!("row {}: `{}` must not be NULL", at + 1, column.name);
            }
            row.push(read);
        }
        rows.push(row);
    }
    Ok((facts, rows))
}

/// Rows of a CSV file, with all values as text.
fn csv(text: &str) -> anyhow::Result<Vec<BTreeMap<String, serde_json::Value>>> {
    use arrow::{
        array::AsArray,
        csv::{ReaderBuilder, reader::Format},
        datatypes::{DataType, Field, Schema},
    };
    let (inferred, _) = Format::default().with_header(true).infer_schema(text.as_bytes(), Some(0))?;
    let texts = inferred.fields().iter().map(|field| Field::new(field.name(), DataType::Utf8, true));
    let schema = std::sync::Arc::new(Schema::new(texts.collect::<Vec<_>>()));
    let reader = ReaderBuilder::new(schema.clone()).with_header(true).build(text.as_bytes())?;
    let mut rows = Vec::new();
    for batch in reader {
        let batch = batch?;
        for row in 0..batch.num_rows() {
            let values = schema.fields().iter().zip(batch.columns()).map(|(field, column)| {
                let value = column.as_string::<i32>().iter().nth(row).flatten();
                (field.name().clone(), value.map_or(serde_json::Value::Null, |text| text.into()))
            });
            rows.push(values.collect());
        }
    }
    Ok(rows)
}

pub fn make_principal(id: String, person: Person) -> Principal {
    let kind = match person.kind {
        Kind::Person => PrincipalKind::Person,
        Kind::Agent => PrincipalKind::Agent,
        Kind::Service => PrincipalKind::Service,
    };
    let mut principal = Principal { id, kind, roles: person.roles, attributes: person.attributes };
    let named = [(attribute::ORGANISATION, person.organisation), (attribute::ACTS_FOR, person.acts_for)];
    let named = named.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    principal.attributes.extend(named);
    person.groups.iter().for_each(|group| principal.join_group(group));
    principal
}

fn in_file(name: &str, error: MeshError) -> MeshError {
    MeshError { message: format!("`{name}`: {}", error.message), ..error }
}
