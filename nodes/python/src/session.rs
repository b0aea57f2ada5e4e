//! A session at a remote mesh, or at a node in this process.
//!
//! INVARIANT: a forked child leaves the parent's node, its sockets and its spill folder alone.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use greylag_client::{Access, Answer, ClientTls, FailoverClient};
use greylag_gateways::embedded::EmbeddedGateway;
use greylag_protocol::{
    MeshError, Result,
    principal::{Principal, PrincipalKind},
    statement::SessionOptions,
};
use greylag_server::{
    embedded::EmbeddedNode,
    resources::{AdminSession, apply_files, list_own_resources, write_resources},
};
use parking_lot::Mutex;
use pyo3::{exceptions::PyValueError, prelude::*};
use tokio::sync::RwLock;
use tokio_util::sync::CancellationToken;

use crate::{
    batches::Batches,
    error::{InterfaceError, assign_code, raise_error, report_cancelled},
    parameters::{Parameter, build_row},
    runtime::{await_detached, get_runtime, is_forked, run_task},
    stream::Stream,
};

/// `None` once it is stopped.
type SharedNode = Arc<RwLock<Option<EmbeddedNode>>>;

#[derive(Clone)]
enum Backend {
    Remote(FailoverClient),
    /// Only the session that has started the node has it.
    Embedded(Arc<EmbeddedGateway>, Option<SharedNode>),
}

impl Backend {
    async fn start_statement(&self, sql: &str, parameters: Option<RecordBatch>) -> Result<Answer> {
        match (self, parameters) {
            (Self::Remote(client), None) => client.query(sql).await,
            (Self::Remote(client), Some(row)) => client.query_with(sql, &row).await,
            (Self::Embedded(gateway, _), row) => {
                let (schema, batches) = gateway.run_with(sql, row).await?;
                Ok(Answer { query: None, schema, batches, correction: None })
            }
        }
    }

    fn as_admin(&self) -> &dyn AdminSession {
        match self {
            Self::Remote(client) => client,
            Self::Embedded(gateway, _) => &**gateway,
        }
    }
}

#[pyclass(frozen, module = "greylag._native")]
pub struct Session {
    /// With the token of the running calls, which is a child of `closed`.
    open: Mutex<Option<(Backend, CancellationToken)>>,
    closed: CancellationToken,
}

impl Session {
    fn new(backend: Backend, closed: CancellationToken) -> Self {
        Self { open: Mutex::new(Some((backend, closed.child_token()))), closed }
    }

    fn get_backend(&self) -> PyResult<(Backend, CancellationToken)> {
        get_runtime()?;
        let open = self.open.lock().clone().filter(|_| !self.closed.is_cancelled());
        open.ok_or_else(|| InterfaceError::new_err("the connection is closed"))
    }

    fn get_own_node(&self, call: &str) -> PyResult<(Arc<EmbeddedGateway>, SharedNode)> {
        let (Backend::Embedded(gateway, Some(node)), _) = self.get_backend()? else {
            let message = format!("`{call}` is only for the connection that has started an embedded node");
            return Err(raise_error(MeshError::unsupported(message)));
        };
        Ok((gateway, node))
    }
}

#[pymethods]
impl Session {
    #[staticmethod]
    fn open_remote(
        py: Python<'_>,
        servers: Vec<String>,
        token: Option<String>,
        tls_ca: Option<PathBuf>,
        identity: Option<(PathBuf, PathBuf)>,
        resumable: bool,
    ) -> PyResult<Self> {
        let closed = CancellationToken::new();
        let client = run_task(py, &closed, async move {
            let identity = identity.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()));
            let tls = (tls_ca.is_some() || identity.is_some()).then(|| ClientTls::load(tls_ca.as_deref(), identity));
            let options = SessionOptions { resumable, ..SessionOptions::default() };
            FailoverClient::connect_as(servers, Access { token, tls: tls.transpose()? }, options).await
        })?;
        Ok(Self::new(Backend::Remote(client), closed))
    }

    #[staticmethod]
    fn start_embedded(py: Python<'_>, mut variables: BTreeMap<String, String>) -> PyResult<Self> {
        for (name, value) in std::env::vars_os() {
            variables
                .entry(name.to_string_lossy().into_owned())
                .or_insert_with(|| value.to_string_lossy().into_owned());
        }
        // It takes milliseconds, and a start that was interrupted would leave its actors running.
        let runtime = get_runtime()?;
        let starting = runtime.spawn(Box::pin(EmbeddedNode::start(Arc::default(), variables.into_iter())));
        let started = py.detach(|| runtime.block_on(starting)?);
        let node = started.map_err(assign_code).map_err(raise_error)?;
        let backend = Backend::Embedded(node.gateway.clone(), Some(Arc::new(RwLock::new(Some(node)))));
        Ok(Self::new(backend, CancellationToken::new()))
    }

    /// The whole result, and a model's correction if that has run instead.
    fn execute(&self, py: Python<'_>, sql: String, values: Vec<Parameter>) -> PyResult<(Batches, Option<String>)> {
        let (backend, cancel) = self.get_backend()?;
        run_task(py, &cancel, async move {
            let answer = backend.start_statement(&sql, build_row(&values)?).await?;
            Ok((Batches::new(answer.schema, answer.batches.try_collect().await?), answer.correction))
        })
    }

    fn stream(
        &self,
        py: Python<'_>,
        sql: String,
        values: Vec<Parameter>,
        connection: Py<PyAny>,
    ) -> PyResult<(Stream, Option<String>)> {
        let (backend, cancel) = self.get_backend()?;
        let own = cancel.child_token();
        run_task(py, &cancel, async move {
            let answer = backend.start_statement(&sql, build_row(&values)?).await?;
            Ok((Stream::start(answer.schema, answer.batches, own, connection), answer.correction))
        })
    }

    fn attach(
        &self,
        py: Python<'_>,
        place: String,
        name: Option<String>,
        options: BTreeMap<String, String>,
    ) -> PyResult<String> {
        let (_, node) = self.get_own_node("attach")?;
        run_task(py, &self.get_backend()?.1, async move {
            let node = node.read().await;
            let options: Vec<_> = options.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
            let attached = node.as_ref().ok_or_else(report_cancelled)?.attach_source(&place, name.as_deref(), &options);
            Ok(attached.await.map_err(assign_code)?.to_string())
        })
    }

    fn apply(&self, py: Python<'_>, files: Vec<PathBuf>) -> PyResult<()> {
        let (backend, cancel) = self.get_backend()?;
        run_task(py, &cancel, async move { apply_files(backend.as_admin(), &files).await.map_err(assign_code) })
    }

    fn export(&self, py: Python<'_>) -> PyResult<String> {
        let (backend, cancel) = self.get_backend()?;
        run_task(py, &cancel, async move {
            write_resources(&list_own_resources(backend.as_admin()).await.map_err(assign_code)?)
        })
    }

    fn impersonate(
        &self,
        id: String,
        kind: &str,
        roles: Vec<String>,
        groups: Vec<String>,
        attributes: BTreeMap<String, String>,
    ) -> PyResult<Self> {
        let kind = match kind {
            "user" => PrincipalKind::Person,
            "agent" => PrincipalKind::Agent,
            "machine" => PrincipalKind::Service,
            other => return Err(PyValueError::new_err(format!("`{other}` is not user, agent or machine"))),
        };
        let mut principal = Principal { id, kind, roles, attributes };
        groups.iter().for_each(|group| principal.join_group(group));
        let gateway = self.get_own_node("impersonate")?.0.impersonate(principal).map_err(raise_error)?;
        Ok(Self::new(Backend::Embedded(Arc::new(gateway), None), self.closed.child_token()))
    }

    fn check_open(&self) -> PyResult<()> {
        self.get_backend().map(drop)
    }

    fn cancel(&self) {
        if !is_forked()
            && let Some((_, running)) = &mut *self.open.lock()
        {
            std::mem::replace(running, self.closed.child_token()).cancel();
        }
    }

    fn close(&self, py: Python<'_>) -> PyResult<()> {
        let Some(open) = self.open.lock().take() else { return Ok(()) };
        if is_forked() {
            std::mem::forget(open);
            return Ok(());
        }
        self.closed.cancel();
        // After Ctrl-C the task goes on.
        let stopping = get_runtime()?.spawn(async move {
            if let (Backend::Embedded(_, Some(node)), _) = open
                && let Some(node) = node.write().await.take()
            {
                node.stop().await;
            }
        });
        await_detached(py, stopping).map(drop)
    }
}
