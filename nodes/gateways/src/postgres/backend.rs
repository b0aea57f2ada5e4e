//! One client's connection after its start-up: answers its messages in order, and keeps what belongs to the connection:
//! settings, prepared statements, cursors, the transaction.

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::{RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema},
};
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result,
    connection::WeakConnection,
    partial::write_notice,
    postgres::DATABASE,
    principal::Principal,
    restricted::write_restriction_notice,
    sql::{Command, Isolation, USER_SETTINGS},
    statement::{RunningStatement, Session, SessionOptions},
    transaction::{self, WeakTransaction},
};
use pgwire::messages::{
    PgWireFrontendMessage,
    copy::{CopyDone, CopyOutResponse},
    data::{FieldDescription, RowDescription},
    response::{CommandComplete, EmptyQueryResponse, ReadyForQuery},
    startup::{Authentication, BackendKeyData, ParameterStatus},
};
use tokio_util::sync::CancellationToken;

use super::{
    GATEWAY,
    cancel::CancelKeys,
    command::{Ending, is_about_user, parse_command},
    copy::CopyWriter,
    encode::{Column, Format},
    extended::{Portal, Prepared},
    fault::{self, Fault},
    rows::{Rows, Stop, Target},
    settings::Settings,
    startup::{self, Greeted},
    state::ConnectionState,
    transaction::Transaction,
    wire::Wire,
};
use crate::{
    front::{self, Front, shutting_down},
    identity::Need,
    listener::{Charge, Client, Connection},
};

pub(super) struct Backend {
    pub(super) front: Arc<Front>,
    client: Client,
    /// What the client has authenticated with; `None`: its certificate.
    authorization: Option<String>,
    principal: Principal,
    pub(super) wire: Wire,
    pub(super) state: Arc<ConnectionState>,
    pub(super) transaction: Transaction,
    /// Set while the transaction is at `REPEATABLE READ`.
    repeatable: Option<Arc<transaction::Transaction>>,
    pub(super) prepared: BTreeMap<String, Arc<Prepared>>,
    /// Portals of the extended protocol, and cursors.
    pub(super) portals: BTreeMap<String, Portal>,
    closing: CancellationToken,
    /// After an error, messages of the extended protocol are ignored until the next `Sync`.
    pub(super) skipping: bool,
}

/// Serves one client until it leaves or the gateway closes.
pub(super) async fn serve(connection: Connection, front: Arc<Front>, keys: CancelKeys, closing: CancellationToken) {
    let greeting = closing.run_until_cancelled(startup::greet(connection, &front, &keys)).await;
    let Some(Ok(Some(mut greeted))) = greeting else { return };
    let client = greeted.client.clone();
    let unknown = front::nobody();
    let charge = client.connections().request_bytes.open(&unknown);
    let authenticated = greeted.authenticate(&front, &charge).await;
    drop(charge);
    let begun = match authenticated {
        Ok((principal, authorization)) => Backend::begin(greeted, front, principal, authorization, &keys, closing),
        Err(fault) => Err(Box::new((greeted.wire, fault))),
    };
    match begun.map_err(|refused| *refused) {
        Ok(mut backend) => backend.run().await,
        Err((mut wire, Fault::Error(error) | Fault::Fatal(error))) => startup::refuse(&mut wire, &error).await,
        Err((_, Fault::Gone(_))) => {}
    }
}

impl Backend {
    fn begin(
        greeted: Greeted,
        front: Arc<Front>,
        principal: Principal,
        authorization: Option<String>,
        keys: &CancelKeys,
        closing: CancellationToken,
    ) -> Result<Self, Box<(Wire, Fault)>> {
        let Greeted { mut wire, client, startup } = greeted;
        let begun = (|| {
            let parameters = &startup.parameters;
            let user = parameters.get("user");
            let database = parameters.get("database").filter(|name| Some(*name) != user && name.as_str() != DATABASE);
            if let Some(unknown) = database {
                let message = format!("database `{unknown}` does not exist: connect to `{DATABASE}`");
                return Err(MeshError::new(ErrorCode::UnknownSource, message).into());
            }
            let (mut settings, key) = (Settings::of(parameters, &principal)?, keys.issue()?);
            settings.accepts_writes = front.service.accepts_writes();
            wire.put(&Authentication::Ok)?;
            for (name, value) in settings.reported() {
                wire.put(&ParameterStatus::new(name, value))?;
            }
            wire.put(&BackendKeyData::new(key.id, key.secret()))?;
            key.assign_owner(&principal);
            Ok(Arc::new(ConnectionState::new(key, settings)))
        })();
        match begun {
            Ok(state) => Ok(Self {
                front,
                client,
                authorization,
                principal,
                wire,
                state,
                transaction: Transaction::default(),
                repeatable: None,
                prepared: BTreeMap::new(),
                portals: BTreeMap::new(),
                closing,
                skipping: false,
            }),
            Err(fault) => Err(Box::new((wire, fault))),
        }
    }

    async fn run(&mut self) {
        if let Err(Fault::Error(error) | Fault::Fatal(error)) = self.serve().await {
            startup::refuse(&mut self.wire, &error).await;
        }
        self.state.lock().workspace.clear();
        self.release_writes();
    }

    async fn serve(&mut self) -> Result<(), Fault> {
        self.ready().await?;
        // A statement of the extended protocol is complete only with the reply to its `Sync`.
        let mut owed_until_sync = None;
        // A result that is read in pieces is complete for its client only with the end of its transaction.
        let mut owed_until_commit = None;
        loop {
            if self.transaction == Transaction::None {
                owed_until_commit = None;
            } else if self.has_open_result() {
                owed_until_commit.get_or_insert_with(|| self.client.connections().begin_reply());
            }
            let charge = self.open_charge();
            let message = tokio::select! {
                biased;
                () = self.closing.cancelled() => return Err(Fault::Fatal(shutting_down())),
                message = self.wire.receive(&charge) => message?,
            };
            let Some(message) = message else { return Ok(()) };
            self.check_stays(&message)?;
            if matches!(message, PgWireFrontendMessage::Execute(_)) {
                owed_until_sync.get_or_insert_with(|| self.client.connections().begin_reply());
            }
            match message {
                PgWireFrontendMessage::Terminate(_) => return Ok(()),
                PgWireFrontendMessage::Query(query) => {
                    let _owed = owed_until_sync.take().unwrap_or_else(|| self.client.connections().begin_reply());
                    self.skipping = false;
                    self.simple(&query.query).await?;
                }
                PgWireFrontendMessage::Sync(_) => {
                    let _owed = owed_until_sync.take();
                    self.skipping = false;
                    if self.transaction == Transaction::None {
                        self.portals.retain(|_, portal| portal.is_cursor);
                    }
                    self.ready().await?;
                }
                _ if self.skipping => {}
                message => match self.extended(message, charge).await {
                    Err(Fault::Error(error)) => self.fail_until_sync(&error, None).await?,
                    other => other?,
                },
            }
        }
    }

    /// Ends the connection at its next statement if the node stops or drains, so that a pool replaces it. A transaction
    /// and an open result may finish first.
    fn check_stays(&self, message: &PgWireFrontendMessage) -> Result<(), Fault> {
        use PgWireFrontendMessage::{Bind, Parse, Query};
        let is_idle = self.transaction == Transaction::None && !self.has_open_result();
        if is_idle && matches!(message, Query(_) | Parse(_) | Bind(_)) {
            self.front.service.check_stays().map_err(Fault::Fatal)?;
        }
        Ok(())
    }

    fn has_open_result(&self) -> bool {
        self.portals.values().any(|portal| portal.rows.is_some())
    }

    pub(super) fn open_charge(&self) -> Charge {
        self.client.connections().request_bytes.open(&self.principal)
    }

    /// Tells the client that the next statement can come.
    async fn ready(&mut self) -> Result<(), Fault> {
        if self.transaction == Transaction::None {
            match self.commit_writes().await {
                Err(Fault::Error(error)) => self.fail(&error, None)?,
                other => other?,
            }
            self.state.lock().end_transaction(true);
            self.release_writes();
        }
        let news = self.state.lock().take_news();
        for (name, value) in news {
            self.wire.put(&ParameterStatus::new(name, value))?;
        }
        self.wire.put(&ReadyForQuery::new(self.transaction.status()))?;
        Ok(self.wire.flush().await?)
    }

    /// Sends an error. Clients show a caret below its `character`.
    fn fail(&mut self, error: &MeshError, character: Option<usize>) -> Result<(), Fault> {
        self.transaction = self.transaction.failed();
        if self.transaction == Transaction::None {
            self.state.lock().fail_outside_transaction();
        }
        let mut response = fault::response(error, "ERROR");
        response.fields.extend(character.map(|character| (b'P', character.to_string())));
        self.wire.put(&response)
    }

    /// Sends an error of the extended protocol.
    pub(super) async fn fail_until_sync(&mut self, error: &MeshError, character: Option<usize>) -> Result<(), Fault> {
        self.fail(error, character)?;
        self.skipping = true;
        // A client may wait for the error before it sends `Sync`.
        Ok(self.wire.flush().await?)
    }

    /// Runs the statements of a text, until one fails.
    async fn simple(&mut self, text: &str) -> Result<(), Fault> {
        let mut next = self.split_first(text);
        if next.is_none() {
            self.wire.put(&EmptyQueryResponse::new())?;
        }
        while let Some((sql, rest)) = next {
            let ran = match self.read_command(sql) {
                Ok(command) => self.statement(&command, &Ending::read(&command, sql)).await,
                Err(error) => Err(error.into()),
            };
            match ran {
                Err(Fault::Error(error)) => {
                    self.fail(&error, fault::find_character(&error, sql, text))?;
                    break;
                }
                other => other?,
            }
            next = rest.and_then(|rest| self.split_first(rest));
        }
        self.ready().await
    }

    /// A malformed `SET ROLE` counts as a refused one.
    pub(super) fn read_command(&self, sql: &str) -> Result<Command> {
        parse_command(sql).inspect_err(|_| {
            if is_about_user(sql) {
                self.state.lock().refuse_user();
            }
        })
    }

    /// By the current dialect, which each statement may change.
    pub(super) fn split_first<'t>(&self, text: &'t str) -> Option<(&'t str, Option<&'t str>)> {
        crate::script::split_first(self.state.lock().current.options.dialect, text)
    }

    async fn statement(&mut self, command: &Command, ending: &Ending) -> Result<(), Fault> {
        self.transaction.check(command)?;
        let stop = self.begin_statement();
        if let Some((sql, parameters)) = self.find_write(command, None, &stop).await? {
            return self.write(&sql, parameters, &stop).await;
        }
        match command {
            Command::Query(_) | Command::Execute { .. } => {
                let mut rows = self.start_command(command, None, None, &stop).await?;
                self.describe(&rows.columns, &[])?;
                let (sent, _) = rows.send(&mut self.wire, None, &Target::Client(&[]), &stop).await?;
                self.wire.put(&CommandComplete::new(format!("SELECT {sent}")))
            }
            Command::Fetch { cursor, count, skip } => {
                let columns = self.cursor(cursor)?.prepared.columns.clone().unwrap_or_default();
                if !skip {
                    let formats = self.cursor(cursor)?.formats.clone();
                    self.describe(&columns, &formats)?;
                }
                self.fetch(cursor, *count, *skip, &stop).await
            }
            Command::Show(name) => {
                let mut rows = self.shown(name)?;
                self.describe(&rows.columns, &[])?;
                rows.send(&mut self.wire, None, &Target::Client(&[]), &stop).await?;
                self.wire.put(&CommandComplete::new("SHOW".into()))
            }
            other => self.control(other, ending, None, &stop).await,
        }
    }

    /// Begins to listen for cancel requests.
    pub(super) fn begin_statement(&self) -> Stop {
        Stop { requested: self.state.key.begin(), closing: self.closing.clone() }
    }

    /// The session of one call. The client is authenticated again.
    pub(super) async fn session(&mut self, need: Need, described: Option<QueryId>) -> Result<Session, Fault> {
        let authorization = self.authorization.as_deref();
        let principal = self.client.authenticate_again(&self.front.authenticator, authorization, &self.principal).await;
        let principal = principal.map_err(|error| match error.code {
            ErrorCode::Unauthenticated | ErrorCode::TokenExpired | ErrorCode::AddressRefused => Fault::Fatal(error),
            _ => Fault::Error(error),
        })?;
        let user = self.state.lock().current.get_user()?;
        let choice = self.state.lock().current.choice()?;
        let service = self.front.service.as_ref();
        let principal =
            front::choose_principal(service, GATEWAY, principal, user.as_deref(), &choice, Some(&self.client)).await?;
        let transaction = WeakTransaction(self.repeatable.as_ref().map(Arc::downgrade).unwrap_or_default());
        let connection = WeakConnection(Some(Arc::downgrade(&self.state) as _));
        let workspace = self.state.lock().workspace.clone();
        let settings = &self.state.lock().current;
        let options = |_: &Principal| {
            Ok(SessionOptions { described, transaction, connection, workspace, ..settings.options.clone() })
        };
        let session = front::session(GATEWAY, principal, need, choice, options, Some(&self.client))?;
        self.state.key.assign_owner(&session.principal);
        Ok(session)
    }

    /// Starts a query.
    pub(super) async fn start(
        &mut self,
        sql: &str,
        parameters: Option<RecordBatch>,
        described: Option<QueryId>,
        stop: &Stop,
    ) -> Result<Rows, Fault> {
        let session = self.session(Need::QUERY, described).await?;
        let running = self.front.service.clone();
        let running = stop.or(&mut self.wire, running.execute(&session, sql, parameters)).await?;
        if let Some(sql) = &running.correction {
            self.wire.put(&fault::make_notice(&format!("a model's correction runs in its place: {sql}")))?;
        }
        for notice in write_notice(&running.schema).into_iter().chain(write_restriction_notice(&running.schema)) {
            self.wire.put(&fault::make_notice(&notice))?;
        }
        let rows = Rows::of(running);
        for notice in self.repeatable.iter().flat_map(|transaction| transaction.take_notices()) {
            self.wire.put(&fault::make_notice(&notice))?;
        }
        Ok(rows)
    }

    fn set_isolation(&mut self, level: Isolation) -> Result<()> {
        if self.repeatable.as_ref().is_some_and(|transaction| transaction.pinned.get().is_some()) {
            return Err(MeshError::unsupported("the isolation level is set before the first query"));
        }
        self.repeatable = (level == Isolation::RepeatableRead).then(Arc::default);
        Ok(())
    }

    /// Sends names and types of columns.
    pub(super) fn describe(&mut self, columns: &[Column], formats: &[Format]) -> Result<(), Fault> {
        let format = |at: usize| formats.get(at).or(formats.first().filter(|_| formats.len() == 1));
        let fields = columns.iter().enumerate().map(|(at, column)| {
            let (kind, format) = (column.kind, format(at).copied().unwrap_or(Format::Text));
            FieldDescription::new(column.name.clone(), 0, 0, kind.oid(), kind.size(), kind.modifier, format.code())
        });
        self.wire.put(&RowDescription::new(fields.collect()))
    }

    /// A setting as a result of one row.
    pub(super) fn shown(&self, name: &str) -> Result<Rows> {
        let value = match (name, self.transaction, &self.repeatable) {
            ("transaction_isolation", _, Some(_)) => Isolation::RepeatableRead.as_str().to_owned(),
            ("transaction_isolation", Transaction::None, _) => {
                self.state.lock().current.get_default_isolation().as_str().to_owned()
            }
            _ => self.state.lock().current.get(name)?,
        };
        let value = StringArray::from(vec![value]);
        let name = if name == "timezone" { "TimeZone" } else { name };
        let schema = Arc::new(Schema::new(vec![Field::new(name, DataType::Utf8, true)]));
        let batch = RecordBatch::try_new(schema.clone(), vec![Arc::new(value)])
            .map_err(|e| MeshError::internal(format!("a setting could not be put into a row: {e}")))?;
        let batches = Box::pin(futures::stream::iter([Ok(batch)]));
        Ok(Rows::of(RunningStatement::new(QueryId(uuid::Uuid::nil()), schema, batches)))
    }

    pub(super) fn cursor(&mut self, name: &str) -> Result<&mut Portal> {
        let unknown = || MeshError::new(ErrorCode::UnknownCursor, format!("cursor `{name}` does not exist"));
        self.portals.get_mut(name).ok_or_else(unknown)
    }

    /// Sends the next rows of a cursor.
    pub(super) async fn fetch(
        &mut self,
        cursor: &str,
        count: Option<u64>,
        skip: bool,
        stop: &Stop,
    ) -> Result<(), Fault> {
        let mut portal = self.cursor(cursor)?.take();
        let target = if skip { Target::Nowhere } else { Target::Client(&portal.formats) };
        let sent = match &mut portal.rows {
            Some(rows) => rows.send(&mut self.wire, count, &target, stop).await,
            None => Ok((0, true)),
        };
        let (sent, ended) = sent?;
        if ended {
            portal.rows = None;
        }
        *self.cursor(cursor)? = portal;
        self.wire.put(&CommandComplete::new(format!("{} {sent}", if skip { "MOVE" } else { "FETCH" })))
    }

    /// Statements that return no rows, except `COPY`.
    pub(super) async fn control(
        &mut self,
        command: &Command,
        ending: &Ending,
        parameters: Option<RecordBatch>,
        stop: &Stop,
    ) -> Result<(), Fault> {
        self.set_access_mode(ending)?;
        if ending.drops_temporary {
            self.drop_temporary_tables();
        }
        match command {
            Command::Copy { query, format } => return self.copy(query, CopyWriter(format), stop).await,
            Command::Declare { cursor, query, hold, binary } => {
                let rows = self.start(query, parameters, None, stop).await?;
                let format = if *binary { Format::Binary } else { Format::Text };
                self.open(cursor.clone(), Portal::cursor(rows, format, *hold))?;
            }
            Command::Close(Some(cursor)) => {
                self.cursor(cursor)?;
                self.portals.remove(cursor);
            }
            Command::Close(None) => self.portals.clear(),
            Command::Set { name, value } => self.change_setting(name, value.as_deref(), false).await?,
            Command::SetLocal { name, value } => self.change_setting(name, value.as_deref(), true).await?,
            Command::Prepare { name, types, query } => self.prepare_query(name, types, query).await?,
            Command::ResetAll => self.state.lock().reset(),
            Command::DiscardAll => {
                self.state.lock().set("role", None, false)?;
                self.state.lock().reset();
                self.prepared.clear();
                self.portals.clear();
            }
            Command::Deallocate(Some(name)) => {
                let unknown = || super::extended::unknown_statement(name);
                self.prepared.remove(name).ok_or_else(unknown)?;
            }
            Command::Deallocate(None) => self.prepared.clear(),
            Command::Begin(level) if self.transaction == Transaction::None => {
                let default = self.state.lock().current.get_default_isolation();
                self.set_isolation(level.unwrap_or(default))?;
            }
            Command::Begin(Some(level)) | Command::SetIsolation(level) if self.transaction != Transaction::None => {
                self.set_isolation(*level)?;
            }
            Command::Savepoint => self.state.lock().add_savepoint(&ending.savepoint),
            Command::Release => self.state.lock().release_savepoint(&ending.savepoint),
            Command::RollbackTo => self.state.lock().return_to_savepoint(&ending.savepoint)?,
            Command::Commit | Command::Rollback if ending.chains && self.transaction == Transaction::None => {
                return Err(MeshError::unsupported("AND CHAIN needs an open transaction").into());
            }
            Command::Commit | Command::Rollback => {
                self.portals.retain(|_, portal| portal.hold);
                self.repeatable = (ending.chains && self.repeatable.is_some()).then(Arc::default);
                let is_committed = *command == Command::Commit && self.transaction != Transaction::Failed;
                if is_committed {
                    // A commit that fails ends its transaction too.
                    self.commit_writes().await.inspect_err(|_| self.abort_transaction())?;
                }
                let stays_read_only = ending.chains && self.state.lock().current.is_read_only();
                self.state.lock().end_transaction(is_committed);
                self.set_access_mode(&Ending { is_read_only: stays_read_only.then_some(true), ..Ending::default() })?;
            }
            _ => {}
        }
        let tag = self.transaction.apply(command);
        if ending.chains {
            self.transaction = Transaction::Open;
        }
        self.wire.put(&CommandComplete::new(tag.to_owned()))
    }

    fn abort_transaction(&mut self) {
        self.transaction = Transaction::None;
        self.repeatable = None;
    }

    async fn change_setting(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<(), Fault> {
        let Some(name) = USER_SETTINGS.into_iter().find(|known| known.eq_ignore_ascii_case(name)) else {
            return Ok(self.state.lock().set(name, value, is_local)?);
        };
        let changing = async {
            self.state.lock().set(name, value, is_local)?;
            self.session(Need::DESCRIBE, None).await.map(drop)
        };
        changing.await.inspect_err(|_| self.state.lock().refuse_user())
    }

    async fn copy(&mut self, query: &str, format: CopyWriter<'_>, stop: &Stop) -> Result<(), Fault> {
        let mut rows = self.start(query, None, None, stop).await?;
        let columns = i16::try_from(rows.columns.len()).unwrap_or(i16::MAX);
        let code = i16::from(format.is_binary());
        self.wire.put(&CopyOutResponse::new(code as i8, columns, vec![code; rows.columns.len()]))?;
        let (sent, _) = rows.send(&mut self.wire, None, &Target::Copy(format), stop).await?;
        self.wire.put(&CopyDone::new())?;
        self.wire.put(&CommandComplete::new(format!("COPY {sent}")))
    }
}
