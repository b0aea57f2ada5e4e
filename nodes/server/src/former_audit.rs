//! Makes room for the audit chain of a node that has a new id, after a recovery or because it has joined again. The
//! chain of its former id moves into a folder inside the audit folder, where `greylag audit` finds it.
//!
//! INVARIANT: nothing is deleted, and the chain of another member stays where it is.

use std::{fs, io, path::Path};

use greylag_cluster::{Mesh, environment::name_former_folder};
use greylag_governance::audit::{AuditFiles, Folder, verify::owner};

/// After a crash, the next start moves the remaining files.
pub fn set_former_chain_aside(mesh: &Mesh, data_dir: &Path, audit_dir: &Path) -> io::Result<()> {
    let folder = Folder::at(audit_dir.to_owned());
    let chain = if audit_dir.try_exists()? { owner(&folder)? } else { None };
    let Some(chain) = chain.filter(|chain| chain.mesh == mesh.id() && chain.node != mesh.node()) else { return Ok(()) };
    let name = name_former_folder(chain.node);
    if !mesh.state().removed.contains(&chain.node) && !data_dir.join(&name).try_exists()? {
        return Ok(());
    }
    let mut files = folder.list()?;
    files.retain(|file| file.starts_with("audit-") || file.starts_with("running-"));
    files.sort();
    let mut former = audit_dir.join(name);
    while files.iter().any(|file| former.join(file).exists()) {
        former.as_mut_os_string().push("+");
    }
    Folder::create(former.clone())?;
    // The chain's first file goes last, because it tells whose the others are.
    for file in files.iter().rev() {
        fs::rename(audit_dir.join(file), former.join(file))?;
    }
    tracing::info!(folder = %former.display(), "the audit chain of this node's former id was set aside");
    fs::File::open(former)?.sync_all()?;
    fs::File::open(audit_dir)?.sync_all()
}
