//! Declared resources, as read by `greylag apply -f FILE`: YAML documents, each `{kind, name, ...}`.
//!
//! | kind | fields |
//! |---|---|
//! | `Source` | `name`, `connector`, `options`, `labels`, `replicas` |
//! | `Policy` | `name`, and `text` or `file` with one policy in Cedar |
//! | `Tag` | `name`, `on`: a list of `{tables, columns}` |
//! | `Attribute` | `name`, `type`: `text`, `integer`, `bool`, `texts` |
//! | `Governance` | `environment`, `utc_offset` such as `"+02:00"`, `prices`, `budgets`, `weights` |
//! | `Quota` | `organisation`, `agent`, `period`: `hour`, `day`, `month`; `credits` |
//! | `View` | `name`, `description`, `sql`, `measures`: names with aggregates over the columns; `materialized`, `shared` |
//! | `Contract` | `name` of a table or view; `owner`, `columns`, `checks`, `freshness`, `freshness_column`, `check_every`, `metrics` |
//! | `Organisation` | `name`, `prefix`, `paths`, `secrets`, `hosts`, `drivers`, `labels` |
//! | `Trigger` | `name`; `sql`, or `similar_to` and `threshold`; `principal`, `check_every`, `url`, `secret`, `tls_ca` |
//! | `User` | `name`, `id`, `issuer`, `organisation`, `roles`, `groups`, `attributes` |
//! | `Pool` | `name`, `labels`, limits on statements, memory and processor time, `rules` |
//! | `Term` | `name`, `definition`, `owner` |
//! | `Description` | `name` of a source, table or column; `text`, `owner`, `terms` |
//! | `Dashboard` | `name`, `title`, `description`, `panels`: a list of `{title, sql, chart, width}` |
//!
//! The fields are explained at the types they are converted to, in `protocol::state`. A document replaces the whole
//! resource: fields that it omits get their defaults.

use std::collections::BTreeMap;

use greylag_protocol::{
    MeshError, Result, SourceName,
    state::{
        AttributeKind, Budget, Chart, Contract, Dashboard, Description, GlossaryTerm, GovernanceSettings, Panel,
        Period, Prices, QuotaKey, Resource, SourceSpec, TagPlace, View,
    },
};
use serde::{Deserialize, Serialize};

use crate::{
    organisation::OrganisationDocument,
    pool::PoolDocument,
    principal::UserDocument,
    scheduled::{Interval, MaterializedDocument, MetricDocument},
    trigger::TriggerDocument,
    yaml::{self, Fault, Node},
};

/// Maximum number of documents in one file.
const DOCUMENTS_MAX: usize = 10_000;
/// Micro-credits per credit.
const CREDIT: f64 = 1e6;
/// Maximum credits of a quota. Values up to it are exact.
const CREDITS_MAX: f64 = 1e9;
/// Maximum statements per second of a quota.
const RATE_MAX: u64 = 1_000_000;

/// Defines the variants twice, because serde loses the path to a wrong field when it reads a tagged enum itself.
macro_rules! define_documents {
    ($($variants:tt)*) => {
        #[derive(Serialize)]
        #[serde(tag = "kind")]
        enum WrittenDocument { $($variants)* }

        /// Read by [`Node::read_tagged`].
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        enum Document { $($variants)* }
    };
}

define_documents! {
    Source {
        name: SourceName,
        /// Connector kind.
        connector: String,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        options: BTreeMap<String, Scalar>,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        labels: BTreeMap<String, String>,
        #[serde(default = "one", skip_serializing_if = "is_one")]
        replicas: u32,
    },
    Policy {
        name: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        text: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        file: Option<String>,
    },
    Tag {
        name: String,
        on: Vec<TagPlace>,
    },
    Attribute {
        name: String,
        #[serde(rename = "type")]
        of_type: AttributeKind,
    },
    Governance {
        #[serde(default)]
        environment: Option<String>,
        #[serde(default)]
        utc_offset: Option<String>,
        #[serde(default)]
        prices: Prices,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        budgets: Vec<Budget>,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        weights: BTreeMap<String, u32>,
    },
    Quota {
        organisation: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        agent: Option<String>,
        period: Period,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        credits: Option<f64>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        statements: Option<u64>,
    },
    View {
        name: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        description: Option<String>,
        sql: String,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        measures: BTreeMap<String, String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        materialized: Option<MaterializedDocument>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        shared: bool,
    },
    Term {
        name: String,
        definition: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<String>,
    },
    Description {
        name: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        text: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<String>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        terms: Vec<String>,
    },
    Dashboard {
        name: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        title: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        description: Option<String>,
        panels: Vec<PanelDocument>,
    },
    Contract {
        name: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<String>,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        columns: BTreeMap<String, String>,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        checks: BTreeMap<String, String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        freshness: Option<Interval>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        freshness_column: Option<String>,
        #[serde(default)]
        check_every: Interval,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        metrics: BTreeMap<String, MetricDocument>,
    },
    Organisation(OrganisationDocument),
    Trigger(TriggerDocument),
    User(UserDocument),
    Pool(PoolDocument),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PanelDocument {
    title: String,
    sql: String,
    #[serde(default)]
    chart: Chart,
    #[serde(default = "get_half_width")]
    width: u32,
}

fn get_half_width() -> u32 {
    6
}

impl From<PanelDocument> for Panel {
    fn from(PanelDocument { title, sql, chart, width }: PanelDocument) -> Self {
        Self { title, sql: sql.trim().trim_end_matches(';').to_owned(), chart, width, tables: Vec::new() }
    }
}

impl From<Panel> for PanelDocument {
    fn from(Panel { title, sql, chart, width, tables: _ }: Panel) -> Self {
        Self { title, sql, chart, width }
    }
}

fn one() -> u32 {
    1
}

fn is_one(replicas: &u32) -> bool {
    *replicas == 1
}

/// An option's value. Accepts `port: 5432` and `header: true` without quotes.
#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a text, a whole number or a boolean; write other values in quotes")]
enum Scalar {
    Bool(bool),
    Integer(i64),
    Text(String),
}

impl From<Scalar> for String {
    fn from(scalar: Scalar) -> String {
        match scalar {
            Scalar::Bool(b) => b.to_string(),
            Scalar::Integer(i) => i.to_string(),
            Scalar::Text(t) => t,
        }
    }
}

/// Parses all documents in `text`; `read` returns the text of a file that a document names. GL6002 naming line and
/// field for anything invalid.
pub fn parse_resources(text: &str, read: &dyn Fn(&str) -> Result<String>) -> Result<Vec<Resource>> {
    Ok(parse_declarations(text, read)?.into_iter().map(|(resource, _)| resource).collect())
}

/// As [`parse_resources`], each with its document, in which later errors can be located.
pub fn parse_declarations(text: &str, read: &dyn Fn(&str) -> Result<String>) -> Result<Vec<(Resource, Node)>> {
    let documents = yaml::parse_documents(text).map_err(MeshError::invalid_resource)?;
    if documents.len() > DOCUMENTS_MAX {
        return Err(MeshError::invalid_resource(format!(
            "{} documents are over the limit of {DOCUMENTS_MAX}",
            documents.len()
        )));
    }
    let declare = |node: Node| match node.read_tagged("kind").and_then(|document| resource(document, read)) {
        Ok(resource) => Ok((resource, node)),
        Err(fault) => Err(MeshError::invalid_resource(node.describe_fault(&fault))),
    };
    documents.into_iter().map(declare).collect()
}

fn resource(document: Document, read: &dyn Fn(&str) -> Result<String>) -> Result<Resource, Fault> {
    Ok(match document {
        Document::Source { name, connector, options, labels, replicas } => {
            if replicas == 0 {
                return Err(Fault::new("replicas", "must be at least 1"));
            }
            let options = options.into_iter().map(|(k, v)| (k, v.into())).collect();
            Resource::Source(SourceSpec { name, kind: connector, options, labels, replicas })
        }
        Document::Policy { name, text, file } => {
            let text = match (text, file) {
                (Some(text), None) => text,
                (None, Some(file)) => read(&file).map_err(|error| Fault::new("file", error.message))?,
                _ => return Err(Fault::new("text", "set either `text` or `file`")),
            };
            Resource::Policy { id: named("name", name)?, text: text.trim().to_owned() }
        }
        Document::Tag { name, on } => {
            if on.is_empty() {
                return Err(Fault::new("on", "is empty; use `greylag drop tag` to delete a tag"));
            }
            Resource::Tag { tag: named("name", name)?, places: on }
        }
        Document::Attribute { name, of_type } => Resource::Attribute { name: named("name", name)?, kind: of_type },
        Document::Governance { environment, utc_offset, prices, budgets, weights } => {
            let usual = GovernanceSettings::default();
            let utc_offset_minutes = match utc_offset {
                Some(text) => parse_utc_offset(&text)
                    .ok_or_else(|| Fault::new("utc_offset", format!("`{text}` is not an offset such as `+02:00`")))?,
                None => usual.utc_offset_minutes,
            };
            let environment = environment.unwrap_or(usual.environment);
            let settings = GovernanceSettings { environment, utc_offset_minutes, prices, budgets, weights };
            Resource::Governance(Box::new(settings))
        }
        Document::Quota { organisation, agent, period, credits, statements } => {
            let key = QuotaKey { organisation: named("organisation", organisation)?, agent, period };
            Resource::Quota { key, limit: read_limit(period, credits, statements)? }
        }
        Document::Contract { name, owner, columns, checks, freshness, freshness_column, check_every, metrics } => {
            let metrics = metrics.into_iter().map(|(name, metric)| (name, metric.into())).collect();
            let (freshness_ms, every_ms) = (freshness.map(|goal| goal.0), check_every.0);
            let contract = Contract { name, owner, columns, checks, freshness_ms, freshness_column, every_ms, metrics };
            Resource::Contract(Box::new(contract))
        }
        Document::View { name, description, sql, measures, materialized, shared } => {
            let (name, materialized) = (named("name", name)?, materialized.map(Into::into));
            let sql = sql.trim().trim_end_matches(';').to_owned();
            Resource::View(Box::new(View {
                name,
                sql,
                description,
                measures,
                query: None,
                materialized,
                sharing: shared.then(Default::default),
            }))
        }
        Document::Organisation(document) => Resource::Organisation(Box::new(document.into())),
        Document::Trigger(document) => Resource::Trigger(Box::new(document.read_trigger()?)),
        Document::User(document) => Resource::User(Box::new(document.read_user()?)),
        Document::Pool(document) => Resource::Pool(Box::new(document.read_pool()?)),
        Document::Term { name, definition, owner } => {
            Resource::Term(GlossaryTerm { name: named("name", name)?, definition, owner })
        }
        Document::Description { name, text, owner, terms } => {
            Resource::Description(Description { name: named("name", name)?, text, owner, terms })
        }
        Document::Dashboard { name, title, description, panels } => {
            let panels = panels.into_iter().map(Panel::from).collect();
            Resource::Dashboard(Dashboard { name: named("name", name)?, title, description, panels })
        }
    })
}

fn read_limit(period: Period, credits: Option<f64>, statements: Option<u64>) -> Result<u64, Fault> {
    match (period, credits, statements) {
        (Period::Second, None, Some(statements @ 1..=RATE_MAX)) => Ok(statements),
        (Period::Second, None, _) => Err(Fault::new("statements", format!("must be from 1 to {RATE_MAX}"))),
        (Period::Second, Some(_), _) => Err(Fault::new("credits", "a quota for each second has `statements` instead")),
        (_, _, Some(_)) => Err(Fault::new("statements", "only a quota with `period: second` has them")),
        (_, credits, None) => credits.and_then(micro_credits).ok_or_else(|| {
            Fault::new("credits", format!("must be from 0 to {CREDITS_MAX}, with at most six decimal places"))
        }),
    }
}

impl From<&Resource> for WrittenDocument {
    fn from(resource: &Resource) -> Self {
        match resource.clone() {
            Resource::Source(SourceSpec { name, kind, options, labels, replicas }) => {
                let options = options.into_iter().map(|(name, value)| (name, Scalar::Text(value))).collect();
                Self::Source { name, connector: kind, options, labels, replicas }
            }
            Resource::Policy { id, text } => Self::Policy { name: id, text: Some(text), file: None },
            Resource::Tag { tag, places } => Self::Tag { name: tag, on: places },
            Resource::Attribute { name, kind } => Self::Attribute { name, of_type: kind },
            Resource::Governance(settings) => {
                let GovernanceSettings { environment, utc_offset_minutes, prices, budgets, weights } = *settings;
                let (sign, minutes) = (if utc_offset_minutes < 0 { '-' } else { '+' }, utc_offset_minutes.abs());
                let utc_offset = Some(format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60));
                Self::Governance { environment: Some(environment), utc_offset, prices, budgets, weights }
            }
            Resource::Quota { key: QuotaKey { organisation, agent, period }, limit } => {
                let statements = (period == Period::Second).then_some(limit);
                let credits = statements.is_none().then_some(limit as f64 / CREDIT);
                Self::Quota { organisation, agent, period, credits, statements }
            }
            Resource::View(view) => {
                let View { name, sql, description, measures, query: _, materialized, sharing } = *view;
                Self::View {
                    name,
                    description,
                    sql,
                    measures,
                    materialized: materialized.map(Into::into),
                    shared: sharing.is_some(),
                }
            }
            Resource::Contract(contract) => {
                let Contract { name, owner, columns, checks, freshness_ms, freshness_column, every_ms, metrics } =
                    *contract;
                let metrics = metrics.into_iter().map(|(name, metric)| (name, metric.into())).collect();
                let (freshness, check_every) = (freshness_ms.map(Interval), Interval(every_ms));
                Self::Contract { name, owner, columns, checks, freshness, freshness_column, check_every, metrics }
            }
            Resource::Organisation(organisation) => Self::Organisation((*organisation).into()),
            Resource::Trigger(trigger) => Self::Trigger((*trigger).into()),
            Resource::User(user) => Self::User((*user).into()),
            Resource::Pool(pool) => Self::Pool((*pool).into()),
            Resource::Term(GlossaryTerm { name, definition, owner }) => Self::Term { name, definition, owner },
            Resource::Description(Description { name, text, owner, terms }) => {
                Self::Description { name, text, owner, terms }
            }
            Resource::Dashboard(Dashboard { name, title, description, panels }) => Self::Dashboard {
                name,
                title,
                description,
                panels: panels.into_iter().map(PanelDocument::from).collect(),
            },
        }
    }
}

/// The dashboard that every mesh has, unless another of its name is declared.
pub fn read_mesh_dashboard() -> Result<Dashboard> {
    let no_file = |name: &str| Err(MeshError::invalid_resource(format!("there is no file `{name}`")));
    match parse_resources(include_str!("../dashboards/mesh.yaml"), &no_file)?.pop() {
        Some(Resource::Dashboard(dashboard)) => Ok(dashboard),
        _ => Err(MeshError::internal("the dashboard of the mesh is missing")),
    }
}

/// The resource as a document that [`parse_resources`] reads.
pub fn resource_json(resource: &Resource) -> Result<serde_json::Value> {
    serde_json::to_value(WrittenDocument::from(resource)).map_err(|e| unwritable(resource, &e))
}

/// The resource as a YAML document that [`parse_resources`] reads.
pub fn resource_yaml(resource: &Resource) -> Result<String> {
    yaml::write_document(&WrittenDocument::from(resource)).map_err(|e| unwritable(resource, &e))
}

fn unwritable(resource: &Resource, error: &dyn std::fmt::Display) -> MeshError {
    MeshError::internal(format!("{} cannot be written as a document: {error}", resource.id()))
}

fn named(field: &str, name: String) -> Result<String, Fault> {
    if name.trim().is_empty() {
        return Err(Fault::new(field, "the name is empty"));
    }
    Ok(name)
}

fn micro_credits(credits: f64) -> Option<u64> {
    let micro = credits * CREDIT;
    let is_whole = (micro - micro.round()).abs() < 1e-3;
    ((0.0..=CREDITS_MAX).contains(&credits) && is_whole).then(|| micro.round() as u64)
}

/// Parses `+02:00`, `-03:30` or `Z` into minutes.
pub fn parse_utc_offset(text: &str) -> Option<i32> {
    if text == "Z" {
        return Some(0);
    }
    let (sign, rest) = match text.split_at_checked(1)? {
        ("+", rest) => (1, rest),
        ("-", rest) => (-1, rest),
        _ => return None,
    };
    let (hours, minutes) = rest.split_once(':')?;
    let number = |digits: &str| -> Option<i32> {
        (digits.len() == 2 && digits.bytes().all(|b| b.is_ascii_digit())).then(|| digits.parse().ok())?
    };
    let (hours, minutes) = (number(hours)?, number(minutes)?);
    (hours <= 14 && minutes < 60).then_some(sign * (hours * 60 + minutes))
}

#[cfg(test)]
#[path = "resource_test.rs"]
mod tests;
