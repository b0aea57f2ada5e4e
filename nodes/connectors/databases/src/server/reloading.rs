//! Address and account of a server, built again from their files for each new connection, as libpq does. So a rotated
//! password, URL or certificate needs no restart, and no second pool that would exceed `connections_max`.
//!
//! INVARIANT: a file that is missing or invalid for a moment closes no connection.

use std::sync::Arc;

use greylag_connectors_base::{pool::Pool, secrets::reread_files};
use greylag_ports::edge::Options;
use greylag_protocol::{Result, state::SourceSpec};
use parking_lot::Mutex;

use super::ServerOptions;

pub(crate) struct Reloading<T> {
    spec: SourceSpec,
    build: fn(&ServerOptions) -> Result<T>,
    /// The resolved options of the oldest connections that the pool keeps.
    pooled: Mutex<Options>,
    last: Mutex<Arc<T>>,
}

impl<T> Reloading<T> {
    /// Takes resolved options.
    pub(crate) fn new(spec: &SourceSpec, options: &Options, build: fn(&ServerOptions) -> Result<T>) -> Result<Self> {
        let last = Mutex::new(Arc::new(build(&ServerOptions::read(spec, options)?)?));
        Ok(Self { spec: spec.clone(), build, pooled: Mutex::new(options.clone()), last })
    }

    /// The target of the newest connection.
    pub(crate) fn get_last(&self) -> Arc<T> {
        self.last.lock().clone()
    }

    /// The target for a new connection.
    pub(crate) fn reload_target(&self) -> Result<Arc<T>> {
        let target = Arc::new(self.build_target(&self.read_options()?)?);
        *self.last.lock() = target.clone();
        Ok(target)
    }

    /// Retires the pool's connections if a credential has changed: they may be those of another account or server.
    pub(crate) fn retire_outdated<C>(&self, pool: &Pool<C>) {
        let Ok(options) = self.read_options() else { return };
        let mut pooled = self.pooled.lock();
        if *pooled != options && self.build_target(&options).is_ok() {
            *pooled = options;
            pool.retire_connections();
        }
    }

    fn read_options(&self) -> Result<Options> {
        let options = self.pooled.lock().clone();
        reread_files(&self.spec, options)
    }

    fn build_target(&self, options: &Options) -> Result<T> {
        (self.build)(&ServerOptions::read(&self.spec, options)?)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_connectors_base::secrets::{NodeSecrets, resolve_options};

    use std::fs;

    use super::*;
    use crate::server::Place;

    #[tokio::test]
    async fn only_a_valid_change_retires_connections_and_those_in_use_still_count() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "old").unwrap();
        let options = [("url".to_owned(), format!("file:{}", file.path().display()))].into();
        let spec =
            SourceSpec { name: "shop".parse().unwrap(), kind: "mysql".into(), options, labels: [].into(), replicas: 1 };
        let options = resolve_options(&spec, &NodeSecrets).unwrap();
        let target = Reloading::new(&spec, &options, |server| Ok(server.place.clone())).unwrap();
        let pool = Pool::new(&spec.name, 1);
        for (url, kept) in
            [(Some("old"), true), (None, true), (Some(""), true), (Some("new"), false), (Some("new"), true)]
        {
            let lease = pool.try_lease().unwrap();
            url.map_or_else(|| fs::remove_file(&file), |url| fs::write(&file, url)).unwrap();
            let expected = url.filter(|url| !url.is_empty()).map(|url| Arc::new(Place::Url(url.into())));
            assert!(target.reload_target().ok() == expected, "{url:?}");
            target.retire_outdated(&pool);
            assert!(pool.try_lease().is_none());
            lease.put_back(7);
            assert_eq!(pool.try_lease().unwrap().take_idle().is_some(), kept, "{url:?}");
        }
    }
}
