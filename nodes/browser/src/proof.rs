//! Verifies copies of audit logs with the code that `greylag audit verify` uses.

use std::io::{self, Cursor, Read};

use bytes::{Bytes, BytesMut};
use greylag_audit::{
    AuditFiles,
    verify::{Copy, Knowledge, Report, verify},
};
use greylag_protocol::Result;

use crate::error::refuse;

/// Maximum size of all copies together. A WebAssembly module has at most 4 GiB.
const LOGS_BYTES_MAX: usize = 1 << 30;

#[derive(Default)]
pub(crate) struct Proof {
    /// The node, the file's name and its content.
    logs: Vec<(String, String, BytesMut)>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Folder(Vec<(String, Bytes)>);

impl Proof {
    pub(crate) fn begin_log(&mut self, node: String, file: String) {
        self.logs.push((node, file, BytesMut::new()));
    }

    pub(crate) fn extend_log(&mut self, piece: &[u8]) -> Result<()> {
        self.bytes += piece.len();
        if self.bytes > LOGS_BYTES_MAX {
            return Err(refuse("the logs take more than 1 GiB: verify them with `greylag audit verify`"));
        }
        let (.., content) = self.logs.last_mut().ok_or_else(|| refuse("no log has been begun"))?;
        content.extend_from_slice(piece);
        Ok(())
    }

    pub(crate) fn verify_logs(&mut self, copied_unix_ms: Option<u64>) -> Result<Report> {
        let mut folders: Vec<(String, Folder)> = Vec::new();
        for (node, file, content) in std::mem::take(self).logs {
            match folders.iter_mut().find(|(known, _)| *known == node) {
                Some((_, folder)) => folder.0.push((file, content.freeze())),
                None => folders.push((node, Folder(vec![(file, content.freeze())]))),
            }
        }
        let copies: Vec<_> = folders.iter().map(|(node, files)| Copy { label: node.clone(), files }).collect();
        let report = verify(&copies, &Knowledge { heads: Vec::new(), copied_unix_ms });
        report.map_err(|cause| refuse(format!("the logs cannot be read: {cause}")))
    }
}

impl Folder {
    fn find_content(&self, name: &str) -> io::Result<&Bytes> {
        let file = self.0.iter().find(|(known, _)| known == name);
        file.map(|(_, content)| content).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl AuditFiles for Folder {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.iter().map(|(name, _)| name.clone()).collect())
    }

    fn bytes(&self, name: &str) -> io::Result<u64> {
        Ok(self.find_content(name)?.len() as u64)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(Cursor::new(self.find_content(name)?.clone())))
    }
}
