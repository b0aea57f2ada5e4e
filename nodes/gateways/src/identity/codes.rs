//! Codes with which `greylag console` hands its credential to a browser. A link ends up in the browser's history and in
//! the list of processes, so it must not contain the credential itself.
//!
//! INVARIANT: a code works once, for a few minutes, and only at the node that has issued it.

use std::{collections::VecDeque, net::SocketAddr, sync::OnceLock, time::Duration};

use greylag_client::wire::ConsoleLink;
use greylag_protocol::{MeshError, Result, owner::Owner, principal::Principal};
use parking_lot::Mutex;
use ring::digest::{Digest, SHA256, digest};
use tokio::time::Instant;
use uuid::Uuid;

const LIFETIME: Duration = Duration::from_secs(300);
/// Unused codes of a node, and of one principal. The oldest give way.
const CODES_MAX: usize = 1_024;
const OWN_CODES_MAX: usize = 8;

/// Where the node's HTTP server can be reached.
pub(crate) struct ConsoleAddress {
    pub listen: SocketAddr,
    pub is_secure: bool,
    /// Its name behind a proxy.
    pub proxy: Option<String>,
}

#[derive(Default)]
pub(crate) struct SignInCodes {
    pub address: OnceLock<ConsoleAddress>,
    issued: Mutex<VecDeque<Issued>>,
}

struct Issued {
    /// Compared in place of the code, so that the time of a comparison tells nothing.
    hash: Digest,
    owner: Owner,
    credential: String,
    until: Instant,
}

impl SignInCodes {
    /// `host` is the name under which clients reach this node. GL1005 if it has no HTTP server.
    pub fn issue_link(&self, principal: &Principal, credential: String, host: &str) -> Result<ConsoleLink> {
        let Some(ConsoleAddress { listen, is_secure, proxy }) = self.address.get() else {
            let message = "this node serves no console: set `http.listen` in its configuration, or use another node";
            return Err(MeshError::unsupported(message));
        };
        let url = match (proxy, is_secure) {
            (Some(proxy), _) => format!("https://{proxy}/"),
            (None, true) => format!("https://{host}:{}/", listen.port()),
            (None, false) => format!("http://{listen}/"),
        };
        let code = Uuid::new_v4().simple().to_string();
        let mut issued = self.issued.lock();
        let own = || issued.iter().enumerate().filter(|(_, other)| other.owner.is(principal)).map(|(at, _)| at);
        let oldest =
            own().next().filter(|_| own().count() >= OWN_CODES_MAX).or((issued.len() >= CODES_MAX).then_some(0));
        oldest.and_then(|at| issued.remove(at));
        let (hash, until) = (digest(&SHA256, code.as_bytes()), Instant::now() + LIFETIME);
        issued.push_back(Issued { hash, owner: principal.into(), credential, until });
        Ok(ConsoleLink { url, code })
    }

    /// The credential. GL2001 if there is none.
    pub fn redeem(&self, code: &str) -> Result<String> {
        let (hash, mut issued) = (digest(&SHA256, code.as_bytes()), self.issued.lock());
        issued.retain(|other| Instant::now() < other.until);
        let found =
            issued.iter().position(|other| other.hash.as_ref() == hash.as_ref()).and_then(|at| issued.remove(at));
        found.map(|found| found.credential).ok_or_else(|| {
            MeshError::unauthenticated("this link has been used or has expired: run `greylag console` again")
        })
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used)]
mod tests {
    use greylag_protocol::ErrorCode;

    use super::*;
    use crate::front::nobody;

    #[tokio::test(start_paused = true)]
    async fn a_code_works_once_and_for_a_while_and_nobody_displaces_those_of_others() {
        let codes = SignInCodes::default();
        let issue =
            |id: &str| codes.issue_link(&Principal { id: id.into(), ..nobody() }, format!("token of {id}"), "a");
        assert_eq!(issue("ada").unwrap_err().code, ErrorCode::Unsupported);
        codes.address.get_or_init(|| ConsoleAddress {
            listen: ([0, 0, 0, 0], 8000).into(),
            is_secure: true,
            proxy: None,
        });
        let (first, late, displaced) = (issue("ada").unwrap(), issue("ada").unwrap(), issue("eve").unwrap());
        (0..CODES_MAX).for_each(|_| drop(issue("eve")));
        assert_eq!(
            (first.url.as_str(), codes.redeem(&first.code).unwrap().as_str()),
            ("https://a:8000/", "token of ada")
        );
        assert!(
            codes.redeem(&first.code).is_err() && codes.redeem(&displaced.code).is_err() && codes.redeem("").is_err()
        );
        tokio::time::advance(LIFETIME).await;
        assert!(codes.redeem(&late.code).is_err());
    }
}
