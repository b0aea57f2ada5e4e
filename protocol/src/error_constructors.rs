//! Constructors of [`MeshError`] for the codes with which many modules reject an input, a caller or a peer. Other codes
//! use [`MeshError::new`].

use crate::error::{ErrorCode, MeshError};

impl MeshError {
    /// Creates GL1001: the statement could not be parsed.
    pub fn syntax(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Syntax, message)
    }

    /// Creates GL1004: the statement cannot be planned.
    pub fn invalid_statement(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidStatement, message)
    }

    /// Creates GL1005: the statement uses an unsupported feature.
    pub fn unsupported(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Unsupported, message)
    }

    /// Creates GL1007: parameters do not match the statement.
    pub fn invalid_parameters(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Parameters, message)
    }

    /// Creates GL2001: no valid credential.
    pub fn unauthenticated(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Unauthenticated, message)
    }

    /// Creates GL2003: policy does not permit the statement.
    pub fn denied(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Denied, message)
    }

    /// Creates GL3002: the source cannot be reached from its edge.
    pub fn source_unreachable(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::SourceUnreachable, message)
    }

    /// Creates GL3003: the source rejected the sub-query.
    pub fn source_refused(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::SourceRefused, message)
    }

    /// Creates GL4002: the certificate was not issued by this mesh's CA.
    pub fn foreign_certificate(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::ForeignCertificate, message)
    }

    /// Creates GL4011: a malformed frame was received.
    pub fn malformed_frame(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::MalformedFrame, message)
    }

    /// Creates GL4013: a node cannot be reached.
    pub fn peer_unreachable(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::PeerUnreachable, message)
    }

    /// Creates GL4014: the mesh rejected the change.
    pub fn proposal_refused(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::ProposalRefused, message)
    }

    /// Creates GL6001: the configuration is not valid.
    pub fn invalid_config(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidConfig, message)
    }

    /// Creates GL6002: a resource is not valid.
    pub fn invalid_resource(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidResource, message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_constructor_sets_its_code_and_keeps_the_message() {
        for (error, code) in [
            (MeshError::syntax("why"), ErrorCode::Syntax),
            (MeshError::invalid_statement("why"), ErrorCode::InvalidStatement),
            (MeshError::unsupported("why"), ErrorCode::Unsupported),
            (MeshError::invalid_parameters("why"), ErrorCode::Parameters),
            (MeshError::unauthenticated("why"), ErrorCode::Unauthenticated),
            (MeshError::denied("why"), ErrorCode::Denied),
            (MeshError::source_unreachable("why"), ErrorCode::SourceUnreachable),
            (MeshError::source_refused("why"), ErrorCode::SourceRefused),
            (MeshError::foreign_certificate("why"), ErrorCode::ForeignCertificate),
            (MeshError::malformed_frame("why"), ErrorCode::MalformedFrame),
            (MeshError::peer_unreachable("why"), ErrorCode::PeerUnreachable),
            (MeshError::proposal_refused("why"), ErrorCode::ProposalRefused),
            (MeshError::invalid_config("why"), ErrorCode::InvalidConfig),
            (MeshError::invalid_resource("why"), ErrorCode::InvalidResource),
        ] {
            assert_eq!(error, MeshError::new(code, "why"));
        }
    }
}
