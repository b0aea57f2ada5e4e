//! The extended protocol: prepared statements, and portals that return their rows in parts.

use std::sync::Arc;

use arrow::array::RecordBatch;
use greylag_protocol::{ErrorCode, MeshError, QueryId, Result, sql::Command};
use parking_lot::Mutex;
use pgwire::messages::{
    PgWireFrontendMessage,
    data::{NoData, ParameterDescription},
    extendedquery::{Bind, BindComplete, CloseComplete, Describe, Execute, Parse, ParseComplete, PortalSuspended},
    response::{CommandComplete, EmptyQueryResponse},
};

use greylag_protocol::sql::writes::is_write;

use super::{
    backend::Backend,
    command::{Ending, get_tag},
    decode,
    describe::{Description, describe_query},
    encode::{Column, Format},
    fault::{Fault, find_character},
    rows::{Rows, Target, columns},
};
use crate::{identity::Need, listener::Charge};

/// Prepared statements of one connection.
const PREPARED_MAX: usize = 1_000;
/// Open portals and cursors of one connection.
const PORTALS_MAX: usize = 100;
/// What `Close` and `Describe` are about.
const STATEMENT: u8 = b'S';

pub(super) struct Prepared {
    /// `None`: an empty text.
    pub(super) command: Option<Command>,
    ending: Ending,
    /// Oids of the parameters' types.
    pub(super) parameters: Vec<u32>,
    /// The oids that the client has declared, or 0.
    given: Vec<u32>,
    /// The types that `PREPARE` has declared, as written.
    pub(super) declared: Vec<String>,
    /// `None`: the statement returns no rows.
    pub(super) columns: Option<Arc<[Column]>>,
    /// The query that has described the statement, for its first execution.
    described: Mutex<Option<QueryId>>,
    /// Keeps the statement's text charged to its principal.
    _charge: Option<Charge>,
}

/// A bound statement, or a cursor.
pub(super) struct Portal {
    pub(super) prepared: Arc<Prepared>,
    parameters: Option<RecordBatch>,
    pub(super) formats: Vec<Format>,
    /// `None` before the start and after the end.
    pub(super) rows: Option<Rows>,
    started: bool,
    pub(super) is_cursor: bool,
    /// Whether it outlives its transaction.
    pub(super) hold: bool,
    _charge: Option<Charge>,
}

impl Portal {
    /// A cursor over a running query.
    pub(super) fn cursor(rows: Rows, format: Format, hold: bool) -> Self {
        let prepared = Prepared {
            given: Vec::new(),
            command: None,
            ending: Ending::default(),
            parameters: Vec::new(),
            declared: Vec::new(),
            columns: Some(rows.columns.clone()),
            described: Mutex::default(),
            _charge: None,
        };
        Self {
            prepared: Arc::new(prepared),
            parameters: None,
            formats: vec![format],
            rows: Some(rows),
            started: true,
            is_cursor: true,
            hold,
            _charge: None,
        }
    }

    /// Takes the portal out while it runs. If its statement fails, it stays empty.
    pub(super) fn take(&mut self) -> Self {
        let (parameters, rows, charge) = (self.parameters.take(), self.rows.take(), self._charge.take());
        let (prepared, formats) = (self.prepared.clone(), self.formats.clone());
        let Self { started, is_cursor, hold, .. } = *self;
        Self { prepared, parameters, formats, rows, started, is_cursor, hold, _charge: charge }
    }
}

pub(super) fn unknown_statement(name: &str) -> MeshError {
    MeshError::new(ErrorCode::UnknownPrepared, format!("prepared statement `{name}` does not exist"))
}

impl Backend {
    /// Answers a message of the extended protocol. `charge` is for the message.
    pub(super) async fn extended(&mut self, message: PgWireFrontendMessage, charge: Charge) -> Result<(), Fault> {
        match message {
            PgWireFrontendMessage::Parse(parse) => self.parse(parse, charge).await,
            PgWireFrontendMessage::Bind(bind) => self.bind(bind, charge),
            PgWireFrontendMessage::Describe(describe) => self.describe_named(&describe),
            PgWireFrontendMessage::Execute(execute) => self.execute(&execute).await,
            PgWireFrontendMessage::Close(close) => {
                let name = close.name.unwrap_or_default();
                if close.target_type == STATEMENT {
                    self.prepared.remove(&name);
                } else {
                    self.portals.remove(&name);
                }
                self.wire.put(&CloseComplete::new())
            }
            PgWireFrontendMessage::Flush(_) => Ok(self.wire.flush().await?),
            // A client that has noticed an error of `COPY` late.
            PgWireFrontendMessage::CopyData(_)
            | PgWireFrontendMessage::CopyDone(_)
            | PgWireFrontendMessage::CopyFail(_) => Ok(()),
            other => {
                let message = format!("unexpected message: {other:?}").chars().take(80).collect::<String>();
                Err(Fault::Fatal(MeshError::malformed_frame(message)))
            }
        }
    }

    async fn parse(&mut self, parse: Parse, charge: Charge) -> Result<(), Fault> {
        let statement = match self.split_first(&parse.query) {
            None => None,
            Some((sql, rest)) if rest.and_then(|rest| self.split_first(rest)).is_none() => Some(sql),
            _ => return Err(MeshError::syntax("a prepared statement must be a single one").into()),
        };
        let command = statement.map(|sql| self.read_command(sql)).transpose()?;
        let ending =
            command.as_ref().zip(statement).map(|(command, sql)| Ending::read(command, sql)).unwrap_or_default();
        match self.prepare(parse.name.unwrap_or_default(), command, ending, &parse.type_oids, Vec::new(), charge).await
        {
            Ok(()) => self.wire.put(&ParseComplete::new()),
            Err(Fault::Error(error)) => {
                let character = statement.and_then(|statement| find_character(&error, statement, &parse.query));
                self.fail_until_sync(&error, character).await
            }
            Err(fault) => Err(fault),
        }
    }

    /// Describes a statement and keeps it under its name. `given` are the oids of its parameters, as far as known.
    pub(super) async fn prepare(
        &mut self,
        name: String,
        command: Option<Command>,
        ending: Ending,
        given: &[u32],
        declared: Vec<String>,
        charge: Charge,
    ) -> Result<(), Fault> {
        if !name.is_empty() && self.prepared.contains_key(&name) {
            let message = format!("prepared statement `{name}` already exists");
            return Err(MeshError::new(ErrorCode::UnknownPrepared, message).into());
        }
        if self.prepared.len() >= PREPARED_MAX {
            let message = format!("a connection can have {PREPARED_MAX} prepared statements");
            return Err(MeshError::new(ErrorCode::GatewayFull, message).into());
        }
        if let Some(command) = &command {
            self.transaction.check(command)?;
        }
        let mut prepared = Prepared {
            given: given.to_vec(),
            parameters: Vec::new(),
            declared,
            columns: None,
            described: Mutex::default(),
            _charge: Some(charge),
            command,
            ending,
        };
        match &prepared.command {
            Some(Command::Query(sql)) => {
                let Description { parameters, schema, query } = self.described(sql, given).await?;
                prepared.parameters = parameters;
                prepared.columns = (!is_write(sql)).then(|| columns(&schema));
                prepared.described = Mutex::new(query);
            }
            Some(Command::Declare { query, .. }) if query.contains('$') => {
                prepared.parameters = self.described(query, given).await?.parameters;
            }
            Some(Command::Execute { name, .. }) => prepared.columns = self.find_prepared(name)?.columns.clone(),
            Some(Command::Fetch { cursor, skip: false, .. }) => {
                prepared.columns = self.cursor(cursor)?.prepared.columns.clone();
            }
            Some(Command::Show(name)) => prepared.columns = Some(self.shown(name)?.columns),
            _ => {}
        }
        self.prepared.insert(name, Arc::new(prepared));
        Ok(())
    }

    pub(super) fn find_prepared(&self, name: &str) -> Result<Arc<Prepared>> {
        self.prepared.get(name).cloned().ok_or_else(|| unknown_statement(name))
    }

    async fn described(&mut self, sql: &str, given: &[u32]) -> Result<Description, Fault> {
        let session = self.session(Need::DESCRIBE, None).await?;
        let service = self.front.service.clone();
        let stop = self.begin_statement();
        stop.or(&mut self.wire, describe_query(service.as_ref(), &session, sql, given)).await
    }

    fn bind(&mut self, bind: Bind, charge: Charge) -> Result<(), Fault> {
        let statement = bind.statement_name.clone().unwrap_or_default();
        let prepared = self.find_prepared(&statement)?;
        let parameters =
            decode::row(&bind, &prepared.parameters, &prepared.given, self.state.lock().current.options.find_zone())?;
        let formats = bind.result_column_format_codes.iter().map(|code| Format::of(*code)).collect::<Result<_>>()?;
        let portal = Portal {
            prepared,
            parameters,
            formats,
            rows: None,
            started: false,
            is_cursor: false,
            hold: false,
            _charge: Some(charge),
        };
        self.open(bind.portal_name.unwrap_or_default(), portal)?;
        self.wire.put(&BindComplete::new())
    }

    pub(super) fn open(&mut self, name: String, portal: Portal) -> Result<()> {
        if self.portals.len() >= PORTALS_MAX && !self.portals.contains_key(&name) {
            let message = format!("a connection can have {PORTALS_MAX} open cursors");
            return Err(MeshError::new(ErrorCode::GatewayFull, message));
        }
        self.portals.insert(name, portal);
        Ok(())
    }

    fn describe_named(&mut self, describe: &Describe) -> Result<(), Fault> {
        let name = describe.name.clone().unwrap_or_default();
        let (prepared, formats) = if describe.target_type == STATEMENT {
            let prepared = self.find_prepared(&name)?;
            self.wire.put(&ParameterDescription::new(prepared.parameters.clone()))?;
            (prepared, Vec::new())
        } else {
            let portal = self.cursor(&name)?;
            (portal.prepared.clone(), portal.formats.clone())
        };
        match &prepared.columns {
            Some(columns) => self.describe(columns, &formats),
            None => self.wire.put(&NoData::new()),
        }
    }

    async fn execute(&mut self, execute: &Execute) -> Result<(), Fault> {
        let name = execute.name.clone().unwrap_or_default();
        let max = u64::try_from(execute.max_rows).ok().filter(|max| *max > 0);
        let stop = self.begin_statement();
        let mut portal = self.cursor(&name)?.take();
        let prepared = portal.prepared.clone();
        let Some(command) = &prepared.command else { return self.wire.put(&EmptyQueryResponse::new()) };
        self.transaction.check(command)?;
        if !portal.started
            && let Some((sql, parameters)) = self.find_write(command, portal.parameters.as_ref(), &stop).await?
        {
            // A portal that is executed again must not write again.
            self.cursor(&name)?.started = true;
            return self.write(&sql, parameters, &stop).await;
        }
        match command {
            Command::Query(_) | Command::Execute { .. } if !portal.started => {
                let described = prepared.described.lock().take();
                let mut rows = self.start_command(command, portal.parameters.take(), described, &stop).await?;
                rows.keep_described_types(prepared.columns.as_deref().unwrap_or_default());
                portal.rows = Some(rows);
            }
            Command::Show(name) if !portal.started => portal.rows = Some(self.shown(name)?),
            Command::Query(_) | Command::Execute { .. } | Command::Show(_) => {}
            Command::Fetch { cursor, count, skip } => {
                self.cursor(cursor)?.formats = portal.formats;
                return self.fetch(cursor, *count, *skip, &stop).await;
            }
            other => return self.control(other, &prepared.ending, portal.parameters.take(), &stop).await,
        }
        portal.started = true;
        let (sent, ended) = match &mut portal.rows {
            Some(rows) => rows.send(&mut self.wire, max, &Target::Client(&portal.formats), &stop).await?,
            None => (0, true),
        };
        if ended {
            portal.rows = None;
        }
        *self.cursor(&name)? = portal;
        match ended {
            true => self.wire.put(&CommandComplete::new(format!("{} {sent}", get_tag(command)))),
            false => self.wire.put(&PortalSuspended::new()),
        }
    }
}
