//! Catalog requests. The catalog is read through SQL in the caller's own session, so that policies apply as for any
//! other statement. Facts about the gateway itself come from `info`.

use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::{Schema, SchemaRef},
};
use arrow_flight::sql::{
    Command, CommandGetCatalogs, CommandGetCrossReference, CommandGetDbSchemas, CommandGetExportedKeys,
    CommandGetImportedKeys, CommandGetPrimaryKeys, CommandGetSqlInfo, CommandGetTableTypes, CommandGetTables,
    CommandGetXdbcTypeInfo,
};
use futures::{StreamExt, TryStreamExt};
use greylag_protocol::{
    MeshError, Result,
    statement::{Session, StatementService},
};

use super::{
    info, keys,
    listing::{columns_of, list},
};

/// Tables described concurrently, for a listing with schemas.
const DESCRIBED_AT_ONCE: usize = 8;
/// The name that clients use for `table` in `system.tables`.
const TABLE: &str = "TABLE";

/// A catalog request.
#[derive(Debug, Clone)]
pub(super) enum Question {
    Catalogs(CommandGetCatalogs),
    Schemas(CommandGetDbSchemas),
    Tables(CommandGetTables),
    TableTypes,
    SqlInfo(CommandGetSqlInfo),
    TypeInfo(CommandGetXdbcTypeInfo),
    PrimaryKeys(CommandGetPrimaryKeys),
    /// Exported keys, imported keys, cross references.
    ForeignKeys(keys::Ends),
}

macro_rules! asked_by {
    ($($command:ident => |$c:pat_param| $question:expr;)*) => {
        $(impl From<$command> for Question {
            fn from($c: $command) -> Self { $question }
        })*

        impl Question {
            /// The catalog request of a command, if it is one.
            pub(super) fn of(command: Command) -> Option<Self> {
                Some(match command {
                    $(Command::$command(command) => command.into(),)*
                    _ => return None,
                })
            }
        }
    };
}

asked_by! {
    CommandGetCatalogs => |c| Self::Catalogs(c);
    CommandGetDbSchemas => |c| Self::Schemas(c);
    CommandGetTables => |c| Self::Tables(c);
    CommandGetTableTypes => |_| Self::TableTypes;
    CommandGetSqlInfo => |c| Self::SqlInfo(c);
    CommandGetXdbcTypeInfo => |c| Self::TypeInfo(c);
    CommandGetPrimaryKeys => |c| Self::PrimaryKeys(c);
    CommandGetExportedKeys => |c| Self::ForeignKeys(keys::Ends {
        parent: [c.catalog, c.db_schema, Some(c.table)],
        ..Default::default()
    });
    CommandGetImportedKeys => |c| Self::ForeignKeys(keys::Ends {
        child: [c.catalog, c.db_schema, Some(c.table)],
        ..Default::default()
    });
    CommandGetCrossReference => |c| Self::ForeignKeys(keys::Ends {
        parent: [c.pk_catalog, c.pk_db_schema, Some(c.pk_table)],
        child: [c.fk_catalog, c.fk_db_schema, Some(c.fk_table)],
    });
}

impl Question {
    /// Schema of the reply.
    pub(super) fn schema(&self) -> SchemaRef {
        match self {
            Self::Catalogs(command) => command.into_builder().schema(),
            Self::Schemas(command) => command.clone().into_builder().schema(),
            Self::Tables(command) => command.clone().into_builder().schema(),
            Self::TableTypes => CommandGetTableTypes {}.into_builder().schema(),
            Self::SqlInfo(_) => info::sql_info_schema(),
            Self::TypeInfo(_) => info::type_info_schema(),
            Self::PrimaryKeys(_) => keys::primary_key_schema(),
            Self::ForeignKeys(_) => keys::foreign_key_schema(),
        }
    }
}

/// The reply, in one batch.
pub(super) async fn answer(
    service: &dyn StatementService,
    session: &Session,
    question: Question,
) -> Result<RecordBatch> {
    match question {
        Question::Catalogs(command) => {
            let mut catalogs = command.into_builder();
            let sql = "SELECT DISTINCT source FROM greylag.system.tables ORDER BY source";
            for [source] in list(service, session, sql).await? {
                catalogs.append(source);
            }
            catalogs.build().map_err(cannot_build)
        }
        Question::Schemas(command) => {
            let mut schemas = command.into_builder();
            let sql = "SELECT DISTINCT source, schema FROM greylag.system.tables WHERE error IS NULL \
                       ORDER BY source, schema";
            for [source, schema] in list(service, session, sql).await? {
                schemas.append(source, schema);
            }
            schemas.build().map_err(cannot_build)
        }
        Question::Tables(command) => tables(service, session, command).await,
        Question::TableTypes => {
            let mut types = CommandGetTableTypes {}.into_builder();
            types.append(TABLE);
            types.build().map_err(cannot_build)
        }
        Question::SqlInfo(command) => info::sql_info(command, service.accepts_writes()),
        Question::TypeInfo(command) => info::type_info(command),
        Question::PrimaryKeys(command) => keys::primary_keys(service, session, &command).await,
        Question::ForeignKeys(ends) => keys::list_foreign_keys(service, session, &ends).await,
    }
}

async fn tables(service: &dyn StatementService, session: &Session, command: CommandGetTables) -> Result<RecordBatch> {
    let sql = "SELECT source, schema, name, kind FROM greylag.system.tables WHERE error IS NULL \
               ORDER BY source, schema, name";
    let mut found = CommandGetTables { include_schema: false, ..command.clone() }.into_builder();
    let nothing = Schema::empty();
    for [source, schema, name, kind] in list(service, session, sql).await? {
        found.append(source, schema, name, kind.to_uppercase(), &nothing).map_err(cannot_build)?;
    }
    let found = found.build().map_err(cannot_build)?;
    if !command.include_schema {
        return Ok(found);
    }
    // Describes only the tables that match the client's patterns.
    let columns: Vec<_> = found.columns().iter().map(|column| column.as_string::<i32>()).collect();
    let [sources, schemas, names, kinds] = columns[..] else {
        return Err(MeshError::internal("a table listing does not have four columns"));
    };
    let described: Vec<Option<SchemaRef>> = futures::stream::iter(0..found.num_rows())
        .map(|row| columns_of(service, session, [sources.value(row), schemas.value(row), names.value(row)]))
        .buffered(DESCRIBED_AT_ONCE)
        .try_collect()
        .await?;
    let mut listing = command.into_builder();
    for (row, columns) in described.into_iter().enumerate() {
        let Some(columns) = columns else { continue };
        let (source, schema, name) = (sources.value(row), schemas.value(row), names.value(row));
        listing.append(source, schema, name, kinds.value(row), &columns).map_err(cannot_build)?;
    }
    listing.build().map_err(cannot_build)
}

fn cannot_build(error: arrow_flight::error::FlightError) -> MeshError {
    MeshError::internal(format!("the reply about the catalog could not be built: {error}"))
}
