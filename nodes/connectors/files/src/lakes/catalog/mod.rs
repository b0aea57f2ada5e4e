//! An Iceberg REST catalog: its namespaces are schemas. It says where the tables are, and may vend the keys for their
//! files. Those are read only below the source's `path`.
//!
//! INVARIANT: a namespace that cannot be listed concerns no other.

mod client;
mod signing;
mod table;
mod vended;

use std::{collections::BTreeMap, sync::Arc};

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    versions::{FileRow, FileStatus},
};

use self::{client::Client, table::CatalogTable};
use super::{Lake, iceberg::Iceberg};
use crate::{Context, layout::TableKey, web::Account};

const NAMESPACES_MAX: usize = 10_000;
const DEPTH_MAX: usize = 8;

pub(crate) struct Catalog(Arc<Client>);

/// The tables of a catalog, and rows of `system.files` for what has been left out.
#[derive(Default)]
pub(crate) struct Contents {
    pub tables: BTreeMap<TableKey, Arc<dyn Lake>>,
    pub skipped: Vec<FileRow>,
}

impl Catalog {
    /// Returns `None` if the source has no catalog. It sends no request.
    pub(crate) fn connect(context: &Arc<Context>, account: Account) -> Result<Option<Self>> {
        let Some(settings) = &context.settings.catalog else { return Ok(None) };
        Ok(Some(Self(Arc::new(Client::new(context, settings, account)?))))
    }

    pub(crate) async fn ping(&self) -> Result<()> {
        self.0.list_namespaces(&[]).await.map(drop)
    }

    pub(crate) async fn list_tables(&self) -> Result<Contents> {
        let mut namespaces = self.0.list_namespaces(&[]).await?;
        let mut contents = Contents::default();
        let mut at = 0;
        while let Some(namespace) = namespaces.get(at).cloned() {
            if namespaces.len() > NAMESPACES_MAX || namespace.len() > DEPTH_MAX {
                return Err(MeshError::source_refused(format!(
                    "the catalog has more than {NAMESPACES_MAX} namespaces, or {DEPTH_MAX} levels"
                )));
            }
            // Catalogs without nested namespaces refuse the question, or answer it with those at the top.
            let children = match self.0.list_namespaces(&namespace).await {
                Err(error) if error.code == ErrorCode::SourceRefused => Vec::new(),
                children => children?,
            };
            let is_child = |child: &Vec<String>| child.split_last().is_some_and(|(_, parent)| *parent == *namespace);
            namespaces.extend(children.into_iter().filter(is_child));
            match self.0.list_tables(&namespace).await {
                Ok(names) => names.into_iter().for_each(|name| contents.add_table(&self.0, &namespace, name)),
                Err(error) if error.code == ErrorCode::SourceRefused => {
                    contents.skip(namespace.join("."), error.message)
                }
                Err(error) => return Err(error),
            }
            at += 1;
        }
        Ok(contents)
    }
}

impl Contents {
    fn add_table(&mut self, client: &Arc<Client>, namespace: &[String], name: String) {
        let key = (namespace.join("."), name.clone());
        let whole = format!("{}.{name}", key.0);
        if self.tables.contains_key(&key) {
            return self.skip(whole, "a table of another namespace has this name".to_owned());
        }
        let table = CatalogTable::new(client, namespace.to_vec(), name);
        self.tables.insert(key, Arc::new(Iceberg::new(whole, Box::new(table))));
    }

    fn skip(&mut self, path: String, reason: String) {
        let status = FileStatus::Skipped;
        let reason = Some(reason);
        self.skipped.push(FileRow { table: None, path, status, format: None, bytes: None, guessed: None, reason });
    }
}
