//! `PREPARE` and `EXECUTE`. Their statements share names and limits with those of the extended protocol. Types and
//! arguments are SQL, which the mesh reads in a statement of their own.

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use greylag_protocol::{
    MeshError, QueryId,
    postgres::ColumnType,
    sql::{Command, writes::is_write},
};

use super::{
    backend::Backend,
    command::Ending,
    decode::make_row,
    fault::Fault,
    rows::{Rows, Stop},
};
use crate::identity::Need;

impl Backend {
    pub(super) async fn prepare_query(&mut self, name: &str, types: &[String], query: &str) -> Result<(), Fault> {
        let charge = self.open_charge();
        charge.grow((name.len() + query.len() + types.iter().map(String::len).sum::<usize>()) as u64)?;
        let mut oids = Vec::new();
        if !types.is_empty() {
            let (session, stop) = (self.session(Need::DESCRIBE, None).await?, self.begin_statement());
            let (service, sql) =
                (self.front.service.clone(), select_values(&vec!["NULL".to_owned(); types.len()], types));
            let found = stop.or(&mut self.wire, service.describe(&session, &sql, None)).await?;
            oids.extend(found.schema.fields().iter().map(|field| ColumnType::of(field).oid()));
        }
        self.prepare(
            name.to_owned(),
            Some(Command::Query(query.to_owned())),
            Ending::default(),
            &oids,
            types.to_vec(),
            charge,
        )
        .await
    }

    /// Starts a query, or the prepared one that `EXECUTE` names.
    pub(super) async fn start_command(
        &mut self,
        command: &Command,
        parameters: Option<RecordBatch>,
        described: Option<QueryId>,
        stop: &Stop,
    ) -> Result<Rows, Fault> {
        match command {
            Command::Query(sql) => self.start(sql, parameters, described, stop).await,
            Command::Execute { name, arguments } => {
                let (sql, values) = self.bind_arguments(name, arguments, stop).await?;
                self.start(&sql, values, None, stop).await
            }
            _ => Err(MeshError::internal("a command was started as a query").into()),
        }
    }

    /// Returns the text and the values of a command, if it writes.
    pub(super) async fn find_write(
        &mut self,
        command: &Command,
        parameters: Option<&RecordBatch>,
        stop: &Stop,
    ) -> Result<Option<(String, Option<RecordBatch>)>, Fault> {
        let writes = |command: &Command| matches!(command, Command::Query(sql) if is_write(sql));
        match command {
            Command::Query(sql) if writes(command) => Ok(Some((sql.clone(), parameters.cloned()))),
            Command::Execute { name, arguments } if self.find_prepared(name)?.command.as_ref().is_some_and(writes) => {
                self.bind_arguments(name, arguments, stop).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Returns the text of a prepared statement, and the values of the arguments of `EXECUTE`.
    async fn bind_arguments(
        &mut self,
        name: &str,
        arguments: &[String],
        stop: &Stop,
    ) -> Result<(String, Option<RecordBatch>), Fault> {
        let prepared = self.find_prepared(name)?;
        let Some(Command::Query(sql)) = &prepared.command else {
            return Err(MeshError::unsupported("EXECUTE supports only queries").into());
        };
        let (used, given) = (prepared.parameters.len(), arguments.len());
        let needed = used.max(prepared.declared.len());
        if given != needed {
            let message = format!("prepared statement `{name}` takes {needed} values, but {given} are given");
            return Err(MeshError::invalid_parameters(message).into());
        }
        let values = match used {
            0 => None,
            _ => Some(
                self.compute_row(&select_values(&arguments[..used], &prepared.declared), &prepared.parameters, stop)
                    .await?,
            ),
        };
        Ok((sql.clone(), values))
    }

    async fn compute_row(&mut self, sql: &str, types: &[u32], stop: &Stop) -> Result<RecordBatch, Fault> {
        let (mut session, service) = (self.session(Need::QUERY, None).await?, self.front.service.clone());
        // A value has no place for a label.
        session.options.partial_results = false;
        let not_one = || MeshError::invalid_parameters("an argument of EXECUTE must be a single value");
        let computed = async {
            let mut batches = service.execute(&session, sql, None).await?.batches;
            match (batches.try_next().await?, batches.try_next().await?) {
                (Some(row), None) if row.num_rows() == 1 => make_row(row.columns().to_vec(), types),
                _ => Err(not_one()),
            }
        };
        stop.or(&mut self.wire, computed).await
    }
}

/// A query of one row with these values, of which the first have these types.
fn select_values(values: &[String], types: &[String]) -> String {
    let items = values.iter().enumerate().map(|(at, value)| match types.get(at) {
        Some(name) => format!("CAST(({value}) AS {name}) AS p{at}"),
        None => format!("({value}) AS p{at}"),
    });
    format!("SELECT {}", items.collect::<Vec<_>>().join(", "))
}
