//! The options of a TCP socket that a URL can set: keep-alive and `tcp_user_timeout`.

use std::{io, time::Duration};

use greylag_protocol::Result;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use super::url::{Parameters, refuse_parameter};

pub(super) struct SocketOptions {
    keepalive: Option<TcpKeepalive>,
    user_timeout: Option<Duration>,
}

impl SocketOptions {
    pub(super) fn take(parameters: &mut Parameters) -> Result<Self> {
        let keeps_alive = parameters.take_number("keepalives")? != Some(0);
        // Zero stands for the system's default.
        let mut take = |name| parameters.take_number(name).map(|number| number.filter(|number| *number > 0));
        let mut keepalive = TcpKeepalive::new();
        if let Some(seconds) = take("keepalives_idle")? {
            keepalive = keepalive.with_time(Duration::from_secs(seconds.into()));
        }
        if let Some(seconds) = take("keepalives_interval")? {
            keepalive = keepalive.with_interval(Duration::from_secs(seconds.into()));
        }
        if let Some(count) = take("keepalives_count")? {
            keepalive = keepalive.with_retries(count);
        }
        let user_timeout = take("tcp_user_timeout")?.map(|ms| Duration::from_millis(ms.into()));
        let options = Self { keepalive: keeps_alive.then_some(keepalive), user_timeout };
        if options.user_timeout.is_some() && !cfg!(target_os = "linux") {
            return Err(refuse_parameter("tcp_user_timeout", "is supported only on Linux"));
        }
        Ok(options)
    }

    pub(super) fn apply(&self, stream: &TcpStream) -> io::Result<()> {
        let socket = SockRef::from(stream);
        if let Some(keepalive) = &self.keepalive {
            socket.set_tcp_keepalive(keepalive)?;
        }
        #[cfg(target_os = "linux")]
        if self.user_timeout.is_some() {
            socket.set_tcp_user_timeout(self.user_timeout)?;
        }
        stream.set_nodelay(true)
    }
}
