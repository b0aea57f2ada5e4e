//! Finds the types of a query's parameters and columns, which clients need before they send any value.

use arrow::datatypes::{DataType, SchemaRef};
use greylag_protocol::{
    ErrorCode, QueryId, Result,
    postgres::{ColumnType, TEXT, element_of},
    statement::{Session, StatementService},
};

use super::{
    casts::casts,
    decode::{changes_result, nulls},
};

pub(super) struct Description {
    /// Oids of the parameters' types.
    pub(super) parameters: Vec<u32>,
    pub(super) schema: SchemaRef,
    /// The query whose plan the first execution can use.
    pub(super) query: Option<QueryId>,
}

/// `given` are the oids that the client has declared, or 0. They come before the types that the statement tells.
pub(super) async fn describe_query(
    service: &dyn StatementService,
    session: &Session,
    sql: &str,
    given: &[u32],
) -> Result<Description> {
    // In `x = ANY ($1)`, only the client knows that the value is a list.
    if given.iter().any(|oid| element_of(*oid).is_some()) {
        return describe_with_types(service, session, sql, given).await;
    }
    let found = match service.describe(session, sql, None).await {
        // `n * $1` may be valid only because the value is an interval.
        Err(error) if error.code == ErrorCode::InvalidStatement && given.iter().any(|oid| *oid != 0) => {
            return describe_with_types(service, session, sql, given).await;
        }
        found => found?,
    };
    let expected = found.parameters.fields();
    let casts = casts(sql);
    let parameters = expected.iter().enumerate().map(|(at, field)| {
        let declared = given.get(at).filter(|oid| **oid != 0).or_else(|| casts.get(&(at + 1)));
        declared.copied().unwrap_or_else(|| ColumnType::of(field).oid())
    });
    let parameters: Vec<u32> = parameters.collect();
    // In `SELECT $1`, the value determines the type of the column.
    let is_open = found.schema.fields().iter().any(|field| *field.data_type() == DataType::Null);
    if is_open && parameters.iter().any(|oid| *oid != TEXT.oid) {
        return describe_with_types(service, session, sql, &parameters).await;
    }
    // A statement that takes no NULL, as in `percentile_cont($1)`, keeps its first description.
    if parameters.iter().zip(expected).any(|(oid, field)| changes_result(*oid, field))
        && let Ok(typed) = describe_with_types(service, session, sql, &parameters).await
    {
        return Ok(typed);
    }
    Ok(Description { parameters, schema: found.schema, query: found.query })
}

async fn describe_with_types(
    service: &dyn StatementService,
    session: &Session,
    sql: &str,
    types: &[u32],
) -> Result<Description> {
    let typed = service.describe(session, sql, Some(nulls(types)?)).await?;
    Ok(Description { parameters: types.to_vec(), schema: typed.schema, query: None })
}
