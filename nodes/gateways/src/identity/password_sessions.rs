//! Exchanges a directory's password for a token of the mesh, so that browsers and Flight SQL clients need not keep the
//! password. The token only names the person; the directory is asked for the rest whenever the token is used.

use std::{num::NonZeroUsize, time::Duration};

use greylag_protocol::{
    MeshError, Result,
    principal::attribute,
    statement::{Session, StatementService},
};
use lru::LruCache;
use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) const PASSWORD_SESSION: Duration = Duration::from_secs(12 * 3_600);
/// The time for which further handshakes of a person get the same token. Each token takes room in the mesh's state.
const REUSE_MAX: Duration = Duration::from_secs(4 * 3_600);
const PEOPLE_MAX: NonZeroUsize = NonZeroUsize::new(4_096).unwrap();

/// Creates a token for a session whose password has just been checked.
pub(crate) async fn open_password_session(service: &dyn StatementService, mut session: Session) -> Result<String> {
    if session.principal.attribute(attribute::IMPERSONATED_BY).is_some() {
        return Err(MeshError::denied("a tool cannot sign in as another user"));
    }
    let kept = [attribute::ISSUER, attribute::CREDENTIAL, attribute::ORGANISATION, attribute::DIRECTORY_ENTRY];
    session.principal.attributes.retain(|name, _| kept.contains(&name.as_str()));
    session.principal.attributes.insert(attribute::DIRECTORY_SESSION.to_owned(), String::new());
    service.sign_in(&session, PASSWORD_SESSION).await
}

/// The tokens that recent handshakes have got, by the person's id.
pub(crate) struct HandshakeTokens(Mutex<LruCache<String, (Instant, String)>>);

impl Default for HandshakeTokens {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(PEOPLE_MAX)))
    }
}

impl HandshakeTokens {
    pub(crate) fn find(&self, person: &str) -> Option<String> {
        let (issued, token) = self.0.lock().get(person)?.clone();
        (issued.elapsed() < REUSE_MAX).then_some(token)
    }

    pub(crate) fn keep(&self, person: String, token: String) {
        self.0.lock().put(person, (Instant::now(), token));
    }
}
