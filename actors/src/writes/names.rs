//! Finds the relation or the schema that a name in a writing statement means.
//!
//! INVARIANT: a relation that the writer may not know of is reported as unknown, except when its name is asked for anew.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    ids::RESERVED_NAMES,
    name::{TableName, dotted, quote_identifier},
    state::{MAIN_SCHEMA, Relation, RelationKind, TEMPORARY_SCHEMA, VIEWS_SCHEMA},
};

use super::write::Write;

/// Longest name of a table or schema. PostgreSQL's clients expect no longer ones.
const NAME_BYTES_MAX: usize = 63;

/// The names of a source and of a schema in it.
pub(super) type Place = (String, String);

impl Write<'_> {
    /// Returns the written relation of a name, or `None` if the writer knows of no table with it. Fails with GL1006 for
    /// any other table.
    pub(super) async fn look_up(&self, parts: &[String]) -> Result<Option<Relation>> {
        let (table, qualifier) = split_name(parts)?;
        let placed =
            self.find_place(qualifier).map(|(source, schema)| TableName { source, schema, table: table.clone() });
        let is_known = |relation: &Relation| relation.admits(&self.session.principal);
        if let Some(name) = &placed {
            if let Some(relation) = self.find_relation(name) {
                return Ok(Some(relation).filter(is_known));
            }
            // Only `main` has tables that an edge lists.
            if name.schema != MAIN_SCHEMA {
                return Ok(None);
            }
        }
        if placed.is_none() && self.is_view_of_mesh(table, qualifier) {
            return Err(refuse_read_only(&format!("{VIEWS_SCHEMA}.{table}")));
        }
        let quoted: Vec<String> = parts.iter().map(|part| quote_identifier(part)).collect();
        let statement = self.ctx().engine.parse(&format!("SELECT 1 FROM {}", quoted.join(".")))?;
        match self.statements.coordinator().await?.catalog.resolve_table(&statement, &self.session).await {
            Ok(Some(name)) => match self.find_relation(&name) {
                Some(relation) => Ok(Some(relation).filter(is_known)),
                None => Err(refuse_read_only(&name.to_string())),
            },
            Err(error) if error.code != ErrorCode::UnknownTable => Err(super::write::remove_position(error)),
            _ => Ok(None),
        }
    }

    /// Does the same for a relation that has to exist, unless `is_optional`.
    pub(super) async fn find_existing(&self, parts: &[String], is_optional: bool) -> Result<Option<Relation>> {
        match self.look_up(parts).await? {
            None if !is_optional => Err(report_unknown(parts)),
            found => Ok(found),
        }
    }

    /// Returns the relation of a name, which must be of this kind.
    pub(super) async fn require(&self, parts: &[String], kind: RelationKind) -> Result<Relation> {
        let relation = self.look_up(parts).await?.ok_or_else(|| report_unknown(parts))?;
        check_kind(&relation, kind)?;
        Ok(relation)
    }

    /// Returns the full name for a new relation.
    pub(super) fn place_relation(&self, parts: &[String], is_temporary: bool) -> Result<TableName> {
        let (table, qualifier) = split_name(parts)?;
        check_name(table)?;
        let (source, mut schema) = match self.find_place(qualifier) {
            Some(place) => place,
            None if qualifier.is_empty() || qualifier == [TEMPORARY_SCHEMA] => self.choose_default_place()?,
            None => return Err(self.refuse_place(qualifier)),
        };
        if is_temporary && !qualifier.is_empty() && qualifier != [TEMPORARY_SCHEMA] && schema != TEMPORARY_SCHEMA {
            return Err(MeshError::syntax("the name of a temporary table takes no schema"));
        }
        if is_temporary || qualifier == [TEMPORARY_SCHEMA] {
            schema = TEMPORARY_SCHEMA.to_owned();
        }
        if schema == TEMPORARY_SCHEMA && !self.is_in_connection {
            return Err(MeshError::unsupported(
                "a temporary table needs a connection, which only PostgreSQL's protocol has",
            ));
        }
        if schema != TEMPORARY_SCHEMA && !self.has_schema(&source, &schema) {
            return Err(MeshError::invalid_resource(format!(
                "there is no schema `{source}.{schema}`; use CREATE SCHEMA"
            )));
        }
        Ok(TableName { source, schema, table: table.clone() })
    }

    /// Returns the place that the name of a schema stands for, whether or not that exists.
    pub(super) fn place_schema(&self, parts: &[String]) -> Result<Place> {
        let qualifier = strip_database(parts);
        match (self.find_place(qualifier), qualifier) {
            (Some(place), _) => Ok(place),
            (None, [name]) if !name.contains('.') && !self.is_taken_by_mesh(name) => {
                Ok((self.choose_default_place()?.0, name.clone()))
            }
            _ => Err(self.refuse_place(qualifier)),
        }
    }

    pub(super) fn has_schema(&self, source: &str, schema: &str) -> bool {
        schema == MAIN_SCHEMA || self.state.written.view_with(&self.get_changes()).find_schema(source, schema).is_some()
    }

    /// Returns whether a table that no statement has created has this name, or will need it.
    pub(super) async fn is_reserved(&self, name: &TableName) -> Result<bool> {
        let storage = self.state.views.get(&name.table).and_then(|view| view.value.name_storage());
        let catalog = self.statements.coordinator().await?.catalog.view_with(&self.get_changes());
        let is_listed = crate::coordinator::catalog::requested(name, &catalog.catalog).is_ok();
        let has_log_name = self.state.written.has_relation(name) || self.ctx().mesh.state().written.has_relation(name);
        Ok(storage.as_ref() == Some(name) || self.state.is_memory_table(name) || (is_listed && !has_log_name))
    }

    /// Finds the schema in a writable source that the first parts of a name stand for. PostgreSQL's clients write
    /// `source` for its main schema, and `"source.schema"` for another one.
    fn find_place(&self, qualifier: &[String]) -> Option<Place> {
        let (source, schema) = match qualifier {
            [source, schema] => (source.as_str(), schema.as_str()),
            [name] => match name.split_once('.') {
                Some(both) => both,
                None if self.is_taken_by_mesh(name) => (name.as_str(), MAIN_SCHEMA),
                None => {
                    let changes = self.get_changes();
                    let mut found =
                        self.state.written.view_with(&changes).list_schemas().filter(|schema| schema.name == *name);
                    let only = found.next().filter(|_| found.next().is_none())?;
                    return Some((only.source.clone(), only.name.clone()));
                }
            },
            _ => return None,
        };
        self.state.is_writable(source).then(|| (source.to_owned(), schema.to_owned()))
    }

    /// Returns the first writable schema in the search path, or else the main one of the only writable source.
    fn choose_default_place(&self) -> Result<Place> {
        let mut searched =
            self.session.options.search_path.iter().filter_map(|name| self.find_place(std::slice::from_ref(name)));
        if let Some(place) = searched.find(|(source, schema)| self.has_schema(source, schema)) {
            return Ok(place);
        }
        let mut writable: Vec<&str> = self.state.sources.keys().map(|name| name.as_str()).collect();
        writable.retain(|name| self.state.is_writable(name));
        if writable.len() > 1 {
            let own = self.session.principal.organisation().filter(|own| self.state.organisations.contains_key(*own));
            writable.retain(|name| self.state.find_organisation(name).map(|owner| owner.name.as_str()) == own);
        }
        match writable[..] {
            [only] => Ok((only.to_owned(), MAIN_SCHEMA.to_owned())),
            _ => {
                Err(MeshError::invalid_resource("several sources are writable; name one, or put it into `search_path`"))
            }
        }
    }

    fn is_taken_by_mesh(&self, name: &str) -> bool {
        RESERVED_NAMES.contains(&name)
            || name == VIEWS_SCHEMA
            || self.state.sources.keys().any(|source| source.as_str() == name)
    }

    /// A short name means a view of the mesh before any table.
    fn is_view_of_mesh(&self, table: &str, qualifier: &[String]) -> bool {
        (qualifier.is_empty() || qualifier == [VIEWS_SCHEMA])
            && self.state.views.contains_key(table)
            && self.state.shows_view(table, &self.session.principal)
    }

    fn refuse_place(&self, qualifier: &[String]) -> MeshError {
        let name = dotted(qualifier.iter().map(String::as_str));
        MeshError::new(ErrorCode::ReadOnly, format!("`{name}` is neither a writable source nor a schema in one"))
    }
}

/// Fails with GL1006 unless a relation is of the kind that a statement is for.
pub(super) fn check_kind(relation: &Relation, kind: RelationKind) -> Result<()> {
    if relation.kind() == kind {
        return Ok(());
    }
    let (is, wanted) = (relation.kind().as_str().to_lowercase(), kind.as_str().to_lowercase());
    Err(MeshError::new(ErrorCode::ReadOnly, format!("`{}` is a {is}, and no {wanted}", relation.name)))
}

pub(super) fn check_name(name: &str) -> Result<()> {
    let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | ' ' | '$');
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(is_plain) {
        let message =
            format!("`{name}`: a name has letters, digits, blanks and `_-$`, and at most {NAME_BYTES_MAX} bytes");
        return Err(MeshError::invalid_resource(message));
    }
    Ok(())
}

/// Returns the last part of a name, and those before it.
fn split_name(parts: &[String]) -> Result<(&String, &[String])> {
    let (table, qualifier) = parts.split_last().ok_or_else(|| MeshError::syntax("a name is missing"))?;
    Ok((table, strip_database(qualifier)))
}

/// PostgreSQL's clients put the name of their one database before a schema.
fn strip_database(qualifier: &[String]) -> &[String] {
    match qualifier {
        [database, _] if database == RESERVED_NAMES[0] => &qualifier[1..],
        _ => qualifier,
    }
}

fn report_unknown(parts: &[String]) -> MeshError {
    MeshError::new(
        ErrorCode::UnknownTable,
        format!("table `{}` is not known", dotted(parts.iter().map(String::as_str))),
    )
}

fn refuse_read_only(name: &str) -> MeshError {
    MeshError::new(ErrorCode::ReadOnly, format!("`{name}` is read-only"))
}
