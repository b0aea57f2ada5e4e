//! Creates, alters, shares and drops the relations and schemas of a workspace. Each function returns its statement's tag.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use greylag_cluster::environment::Cores;
use greylag_governance::policy::WriteTarget;
use greylag_protocol::{
    MeshError, Result,
    decimal::UNCONSTRAINED,
    messages::{
        table_step::{EditKind, TableFacts, TableStep},
        write::{LENGTH_MARK, STAGED_AGE_MAX, check_storable},
    },
    name::{TableName, quote_identifier},
    owner::Owner,
    schema::WireSchema,
    sql::writes::{Alteration, ColumnDeclaration, Creation, Existing, WriteAction},
    state::{
        ColumnRules, Command, MAIN_SCHEMA, Reader, Relation, RelationKind, RelationQuery, Storage, WriteCommand,
        WrittenSchema,
    },
};
use uuid::Uuid;

use super::{
    lineage::{alter_lineage, rename_own_origins},
    names::{check_kind, check_name},
    rows::quote_table,
    steps::take_step,
    write::Write,
};
use crate::{coordinator::query::planning::Prepared, task::computed};

/// Most columns of a table, as in PostgreSQL.
const COLUMNS_MAX: usize = 1_600;
const READERS_MAX: usize = 256;
const QUERY_BYTES_MAX: usize = 256 << 10;
/// The characters of a table's name that go into the name of its folder.
const FOLDER_PREFIX_MAX: usize = 40;

type Rules = BTreeMap<String, ColumnRules>;

impl Write<'_> {
    pub(super) fn create_schema(&mut self, parts: &[String], if_missing: bool) -> Result<String> {
        let (source, name) = self.place_schema(parts)?;
        if !self.has_schema(&source, &name) {
            self.check(WriteAction::Create, WriteTarget::Schema(&source, &name))?;
            check_name(&name)?;
            if name.starts_with("pg_") || name == "information_schema" {
                return Err(MeshError::invalid_resource(format!(
                    "the name `{name}` is reserved for a schema of the system"
                )));
            }
            let schema = WrittenSchema::new(&source, &name, parts == [name.as_str()]);
            self.update(|changes| drop(changes.schemas.insert(schema.write_key(), Some(schema))));
        } else if !if_missing {
            return Err(MeshError::invalid_resource(format!("the schema `{source}.{name}` exists already")));
        }
        Ok("CREATE SCHEMA".to_owned())
    }

    pub(super) async fn drop_schema(&mut self, parts: &[String], if_exists: bool, cascades: bool) -> Result<String> {
        let (source, name) = self.place_schema(parts)?;
        if name == MAIN_SCHEMA {
            return Err(MeshError::invalid_resource(format!(
                "`{source}.{name}` belongs to its source, and cannot be dropped"
            )));
        }
        if self.has_schema(&source, &name) {
            self.check(WriteAction::Drop, WriteTarget::Schema(&source, &name))?;
            let content =
                self.list_relations(|relation| relation.name.source == source && relation.name.schema == name);
            if !content.is_empty() && !cascades {
                return Err(MeshError::invalid_resource(format!(
                    "the schema `{source}.{name}` is not empty; use CASCADE"
                )));
            }
            self.drop_with_users(content, true).await?;
            self.update(|changes| {
                drop(changes.schemas.insert(WrittenSchema::new(&source, &name, false).write_key(), None))
            });
        } else if !if_exists {
            return Err(MeshError::invalid_resource(format!("there is no schema `{source}.{name}`")));
        }
        Ok("DROP SCHEMA".to_owned())
    }

    pub(super) async fn create_relation(&mut self, creation: &Creation) -> Result<String> {
        let name = self.place_relation(&creation.name, creation.is_temporary)?;
        let plain_tag = format!("CREATE {}", creation.kind.as_str());
        self.check(WriteAction::Create, WriteTarget::Table(&name))?;
        let former = self.find_relation(&name);
        let is_taken = former.is_some() || self.is_reserved(&name).await?;
        let former = former.filter(|former| former.admits(&self.session.principal));
        match (creation.existing, &former) {
            _ if !is_taken => {}
            (Existing::Keep, _) => return Ok(plain_tag),
            (Existing::Replace, Some(former)) => {
                check_kind(former, creation.kind)?;
                self.check_dropping(former).await?;
            }
            _ => return Err(report_taken(&name)),
        }

        let sql = creation.query.clone().unwrap_or_else(|| write_declared(&creation.columns));
        let prepared = self.prepare(&sql).await?;
        let rules = collect_rules(&creation.columns);
        let mut selected = self.mark_columns(&prepared).await?;
        if creation.kind == RelationKind::Table && creation.query.is_some() {
            selected = widen_literals(&selected, &self.trace_prepared(&prepared).await?.literals);
        }
        let columns = declare_columns(&selected, &rules)?;
        let mut relation = Relation::new(name.clone(), Owner::from(&self.session.principal), columns.clone());
        if creation.kind != RelationKind::Table {
            relation.query = Some(self.qualify_query(&relation, &sql, &prepared).await?);
        }
        let mut rows = None;
        if creation.kind != RelationKind::View {
            check_storable(&columns.0, &creation.partition_by)?;
            let mut storage = Storage::default();
            storage.partition_by.clone_from(&creation.partition_by);
            storage.rules = rules;
            self.create_folder(&mut relation, storage).await?;
            if creation.has_rows {
                rows = Some(self.stage_query(&relation, &sql, EditKind::Append, Some(&columns.0)).await?);
            }
        }
        let mut lineage = self.trace_query(&prepared.references, &prepared.grant, &relation, 0).await?;
        if let Some(former) = former {
            lineage.replace_table(&name, &former.lineage);
            // A view has no rows of its own, so it stays with its owner and readers, as in PostgreSQL.
            if creation.kind == RelationKind::View {
                relation.owner = former.owner.clone();
                relation.readers.clone_from(&former.readers);
            }
            self.remove_relation(&former);
        }
        self.bind_name(&name, Some(relation.clone()));
        self.note_lineage(&relation, &lineage);
        Ok(rows.map_or(plain_tag, |rows| format!("SELECT {rows}")))
    }

    pub(super) async fn drop_relations(
        &mut self,
        kind: RelationKind,
        names: &[Vec<String>],
        if_exists: bool,
        cascades: bool,
    ) -> Result<String> {
        let mut dropped = Vec::new();
        for name in names {
            dropped.extend(self.find_existing(name, if_exists).await?);
        }
        dropped.iter().try_for_each(|relation| check_kind(relation, kind))?;
        self.drop_with_users(dropped, cascades).await?;
        Ok(format!("DROP {}", kind.as_str()))
    }

    /// As in PostgreSQL, `ALTER TABLE` renames a view too.
    pub(super) async fn rename_relation(
        &mut self,
        kind: RelationKind,
        parts: &[String],
        if_exists: bool,
        to: &str,
    ) -> Result<String> {
        if let Some(mut relation) = self.find_existing(parts, if_exists).await? {
            if kind != RelationKind::Table {
                check_kind(&relation, kind)?;
            }
            check_name(to)?;
            let name = TableName { table: to.to_owned(), ..relation.name.clone() };
            self.check(WriteAction::Alter, WriteTarget::Table(&relation.name))?;
            self.check(WriteAction::Create, WriteTarget::Table(&name))?;
            self.check_unrestricted(&relation).await?;
            if self.find_relation(&name).is_some() || self.is_reserved(&name).await? {
                return Err(report_taken(&name));
            }
            self.bind_name(&relation.name, None);
            rename_own_origins(&mut relation, &name);
            relation.name = name.clone();
            self.bind_name(&name, Some(relation));
        }
        Ok(format!("ALTER {}", kind.as_str()))
    }

    pub(super) async fn alter_table(
        &mut self,
        parts: &[String],
        if_exists: bool,
        alterations: &[Alteration],
    ) -> Result<String> {
        if let Some(mut table) = self.find_existing(parts, if_exists).await? {
            check_kind(&table, RelationKind::Table)?;
            self.check(WriteAction::Alter, WriteTarget::Table(&table.name))?;
            self.check_unrestricted(&table).await?;
            let described = self.fix_base(&table).await?;
            let mut storage = table.storage.clone().unwrap_or_default();
            let names = described.columns.0.fields().iter().map(|field| field.name());
            let mut outputs: Vec<(String, String)> = names.map(|name| (name.clone(), quote_identifier(name))).collect();
            for alteration in alterations {
                check_partitions_stay(&storage.partition_by, alteration)?;
                alter_outputs(&mut outputs, &mut storage.rules, alteration)?;
                alter_lineage(&mut table, alteration);
            }
            let outputs: Vec<String> =
                outputs.iter().map(|(name, value)| format!("{value} AS {}", quote_identifier(name))).collect();
            let sql = format!("SELECT {} FROM {}", outputs.join(", "), quote_table(&table.name));
            let columns = declare_columns(&*self.mark_columns(&self.prepare(&sql).await?).await?, &storage.rules)?;
            check_storable(&columns.0, &storage.partition_by)?;
            self.stage_query(&table, &sql, EditKind::Redefine(columns.clone()), Some(&columns.0)).await?;

            let version = self.state.written.view_with(&self.get_changes()).find_version(&storage);
            let step = TableStep::Describe { run: version.run, name: version.name };
            let facts = take_step(self.ctx(), &table.name.source, &storage.folder, step).await?;
            adopt_columns(&mut table, storage, facts)?;
            self.bind_name(&table.name.clone(), Some(table));
        }
        Ok("ALTER TABLE".to_owned())
    }

    pub(super) async fn share_relations(
        &mut self,
        names: &[Vec<String>],
        readers: &[Reader],
        is_revoked: bool,
    ) -> Result<String> {
        for parts in names {
            let Some(mut relation) = self.find_existing(parts, false).await? else { continue };
            self.check(WriteAction::Share, WriteTarget::Table(&relation.name))?;
            if !relation.owner.admits(&self.session.principal) {
                return Err(MeshError::denied(format!("only its owner can share `{}`", relation.name)));
            }
            if is_revoked {
                relation.readers.retain(|reader| !readers.contains(reader));
            } else {
                relation.readers.extend(readers.iter().cloned());
            }
            if relation.readers.len() > READERS_MAX {
                return Err(MeshError::invalid_resource(format!(
                    "a table can be shared with {READERS_MAX} readers; use roles"
                )));
            }
            self.bind_name(&relation.name.clone(), Some(relation));
        }
        Ok(if is_revoked { "REVOKE" } else { "GRANT" }.to_owned())
    }

    /// Only its owner can drop a table without seeing all that it has.
    async fn check_dropping(&mut self, relation: &Relation) -> Result<()> {
        self.check(WriteAction::Drop, WriteTarget::Table(&relation.name))?;
        if relation.storage.is_some() && !relation.owner.admits(&self.session.principal) {
            self.check_unrestricted(relation).await?;
        }
        Ok(())
    }

    /// Drops relations, and if `cascades` the views that name them. Views that the writer may not know of stay.
    async fn drop_with_users(&mut self, mut open: Vec<Relation>, cascades: bool) -> Result<()> {
        let principal = self.session.principal.clone();
        while let Some(relation) = open.pop() {
            if !relation.admits(&principal) {
                return Err(MeshError::denied("the schema has tables that their owners have not shared"));
            }
            self.check_dropping(&relation).await?;
            self.remove_relation(&relation);
            let is_user = |view: &Relation| {
                view.query.as_ref().is_some_and(|query| query.tables.contains(&relation.name))
                    && view.admits(&principal)
                    && open.iter().all(|other| other.name != view.name)
            };
            let users = self.list_relations(is_user);
            if let Some(user) = users.first().filter(|_| !cascades) {
                return Err(MeshError::invalid_resource(format!(
                    "`{}` reads `{}`; use CASCADE",
                    user.name, relation.name
                )));
            }
            open.extend(users);
        }
        Ok(())
    }

    /// Creates an empty Delta table with the relation's columns, and gives it to the relation.
    async fn create_folder(&self, relation: &mut Relation, mut storage: Storage) -> Result<()> {
        let plain = relation.name.table.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' });
        let prefix: String = plain.take(FOLDER_PREFIX_MAX).collect();
        let folder = format!("{prefix}_{:016x}", Uuid::new_v4().as_u64_pair().1);
        let source = relation.name.source.clone();
        let expires_unix_ms = self.ctx().environment.clock.unix_ms() + STAGED_AGE_MAX.as_millis() as u64;
        self.outer.note_draft(&folder);
        let draft = WriteCommand::Draft { folder: folder.clone(), source: source.clone(), expires_unix_ms };
        self.ctx().mesh.propose(Command::Write(draft)).await?;
        let step = TableStep::Create { columns: relation.columns.clone(), partition_by: storage.partition_by.clone() };
        let facts = take_step(self.ctx(), &source, &folder, step).await?;
        storage.folder = folder;
        adopt_columns(relation, storage, facts)
    }

    /// Writes the query of a view with the full names of its tables.
    async fn qualify_query(&self, view: &Relation, sql: &str, prepared: &Prepared) -> Result<RelationQuery> {
        let refuse = |why: &str| Err(MeshError::invalid_resource(format!("view `{}`: {why}", view.name)));
        if !prepared.plan.parameters().fields().is_empty() {
            return refuse("its query has placeholders, for which nobody could give values");
        }
        if prepared.references.tables.contains(&view.name) {
            return refuse("it would read itself");
        }
        let (engine, catalog, sql) = (self.ctx().engine.clone(), prepared.references.catalog.clone(), sql.to_owned());
        let mut views = self.state.views.clone();
        views.retain(|name, _| self.state.shows_view(name, &self.session.principal));
        let parsing = async move { engine.view(&sql, &catalog, &views) };
        let qualified = computed(&self.ctx().computing, Cores::One, "parsing", (), parsing).await?;
        if qualified.text.len() > QUERY_BYTES_MAX {
            return refuse(&format!("its query has more than {QUERY_BYTES_MAX} bytes"));
        }
        let mut inputs = qualified.tables.iter().filter_map(|table| self.find_relation(table));
        if !view.is_temporary() && inputs.any(|input| input.is_temporary()) {
            return refuse("it would outlast a temporary table that it reads");
        }
        let mut query = RelationQuery::default();
        query.text = qualified.text;
        query.tables = qualified.tables;
        Ok(query)
    }
}

/// Gives a relation its storage, and the columns with which the edge describes that. Catalogs show their rules too.
fn adopt_columns(relation: &mut Relation, mut storage: Storage, facts: TableFacts) -> Result<()> {
    let described = facts.described.ok_or_else(|| MeshError::internal("an edge has not described a table"))?;
    let mut fields = Vec::new();
    storage.type_names.clear();
    for (field, native) in described.columns.0.fields().iter().zip(described.native) {
        let rules = storage.rules.get(field.name());
        let limited = rules.and_then(|rules| rules.length).map(|length| format!("character varying({length})"));
        storage.type_names.push(limited.unwrap_or(native.type_name));
        fields.push(Field::clone(field).with_nullable(!rules.is_some_and(|rules| rules.is_required)));
    }
    relation.columns = Schema::new_with_metadata(fields, described.columns.0.metadata().clone()).into();
    relation.storage = Some(storage);
    Ok(())
}

/// Writes a query whose columns have the declared names and types, so that the planner resolves these and the defaults.
fn write_declared(columns: &[ColumnDeclaration]) -> String {
    let outputs: Vec<String> = columns
        .iter()
        .map(|column| format!("{} AS {}", write_default(column), quote_identifier(&column.name)))
        .collect();
    format!("SELECT {}", outputs.join(", "))
}

fn write_default(column: &ColumnDeclaration) -> String {
    format!("CAST(({}) AS {})", column.rules.default.as_deref().unwrap_or("NULL"), column.type_name)
}

fn collect_rules(columns: &[ColumnDeclaration]) -> Rules {
    let with_rules = columns.iter().filter(|column| column.rules != ColumnRules::default());
    with_rules.map(|column| (column.name.clone(), column.rules.clone())).collect()
}

/// A constant such as `0.0` gives a plain `numeric`, as in PostgreSQL. Its own digits would round all later values.
fn widen_literals(selected: &Schema, literals: &BTreeSet<usize>) -> SchemaRef {
    let fields = selected.fields().iter().enumerate().map(|(position, field)| match field.data_type() {
        DataType::Decimal128(..) if literals.contains(&position) => Field::clone(field).with_data_type(UNCONSTRAINED),
        _ => Field::clone(field),
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Returns the columns of a query with the rules that the table declares for them.
fn declare_columns(selected: &Schema, rules: &Rules) -> Result<WireSchema> {
    if selected.fields().len() > COLUMNS_MAX {
        return Err(MeshError::invalid_resource(format!("a table can have {COLUMNS_MAX} columns")));
    }
    let mut fields: Vec<Field> = Vec::new();
    for field in selected.fields() {
        if fields.iter().any(|earlier| earlier.name() == field.name()) {
            return Err(MeshError::invalid_resource(format!(
                "two columns are named `{}`; rename one with AS",
                field.name()
            )));
        }
        let own = rules.get(field.name());
        let mut field = Field::clone(field).with_nullable(!own.is_some_and(|rules| rules.is_required));
        let length = own.and_then(|rules| rules.length);
        field.metadata_mut().extend(length.map(|length| (LENGTH_MARK.to_owned(), format!("varchar({length})"))));
        fields.push(field);
    }
    Ok(WireSchema(Arc::new(Schema::new(fields))))
}

fn check_partitions_stay(partition_by: &[String], alteration: &Alteration) -> Result<()> {
    let (Alteration::DropColumn { name, .. } | Alteration::RenameColumn { from: name, .. }) = alteration else {
        return Ok(());
    };
    if partition_by.iter().any(|column| column.to_lowercase() == name.to_lowercase()) {
        return Err(MeshError::unsupported(format!(
            "`{name}` is a partition column, which cannot be dropped or renamed; use CREATE OR REPLACE TABLE .. AS"
        )));
    }
    Ok(())
}

/// Changes the names and the values of the columns with which `ALTER TABLE` writes a table again.
fn alter_outputs(outputs: &mut Vec<(String, String)>, rules: &mut Rules, alteration: &Alteration) -> Result<()> {
    let find = |name: &str| outputs.iter().position(|(known, _)| known.to_lowercase() == name.to_lowercase());
    let unknown = |name: &str| {
        MeshError::new(greylag_protocol::ErrorCode::UnknownColumn, format!("the table has no column `{name}`"))
    };
    match alteration {
        Alteration::AddColumn { column, if_missing: true } if find(&column.name).is_some() => {}
        Alteration::AddColumn { column, .. } => {
            outputs.push((column.name.clone(), write_default(column)));
            rules.extend(collect_rules(std::slice::from_ref(column)));
        }
        Alteration::DropColumn { name, if_exists: true } if find(name).is_none() => {}
        Alteration::DropColumn { name, .. } => {
            let position = find(name).ok_or_else(|| unknown(name))?;
            rules.remove(&outputs.remove(position).0);
        }
        Alteration::RenameColumn { from, to } => {
            let position = find(from).ok_or_else(|| unknown(from))?;
            let former = std::mem::replace(&mut outputs[position].0, to.clone());
            let moved = rules.remove(&former);
            rules.extend(moved.map(|moved| (to.clone(), moved)));
        }
        _ => return Err(MeshError::unsupported("this alteration is not supported")),
    }
    Ok(())
}

fn report_taken(name: &TableName) -> MeshError {
    MeshError::invalid_resource(format!("`{name}` exists already"))
}
