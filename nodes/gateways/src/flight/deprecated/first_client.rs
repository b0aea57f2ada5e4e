//! The failover client of the first release (c2e87b9), which its command line uses. It expects the other gateways
//! without asking for them, digests of 64 digits in resume points, and resources without their names.

use arrow_flight::FlightData;
use greylag_client::wire::{CLIENT_HEADER, FAILOVER_HEADER, RESUMABLE_HEADER};
use greylag_protocol::{ErrorCode, MeshError, Result, statement::AdminReply};
use tonic::metadata::MetadataMap;

/// Fills a digest up to 64 digits. That client only sends it back.
const PADDING: &str = "00000000000000000000000000000000";

/// Whether that client has sent these headers. Later ones add one of their own, and drivers do not use tonic.
pub(crate) fn is_caller(headers: &MetadataMap) -> bool {
    !headers.contains_key(CLIENT_HEADER)
        && !headers.contains_key(FAILOVER_HEADER)
        && headers.get(RESUMABLE_HEADER).is_some_and(|value| value == "true")
        && headers.get("user-agent").is_some_and(|agent| agent.as_bytes().starts_with(b"tonic/"))
}

pub(crate) fn pad_resume_point(mut message: FlightData) -> FlightData {
    if !message.app_metadata.is_empty() {
        message.app_metadata = [&message.app_metadata[..], PADDING.as_bytes()].concat().into();
    }
    message
}

/// GL3012 for a digest that a node of the first release has computed, with another hash function.
pub(crate) fn trim_resume_point(text: &str) -> Result<&str> {
    if text.rsplit_once(':').is_none_or(|(_, digest)| digest.len() != 2 * PADDING.len()) {
        return Ok(text);
    }
    let message = "the result was begun by an earlier release and cannot be continued";
    text.strip_suffix(PADDING).ok_or_else(|| MeshError::new(ErrorCode::ReplayDiffers, message))
}

/// `None` if the reply has kept its form.
#[expect(deprecated, reason = "it writes the deprecated form")]
pub(crate) fn reshape_reply(reply: &AdminReply) -> Option<serde_json::Value> {
    let AdminReply::Resource(Some(resource)) = reply else { return None };
    let content = greylag_protocol::deprecated::ResourceContent::from_resource(resource.clone())?;
    Some(serde_json::json!({ "Resource": content }))
}

#[cfg(test)]
#[expect(clippy::unwrap_used)]
mod tests {
    use greylag_protocol::resume::ResumePoint;

    use super::*;

    #[test]
    fn only_the_padding_is_trimmed() {
        let mut point = ResumePoint::default();
        for rows in 0..1_000 {
            let text = point.to_string();
            let padded = pad_resume_point(FlightData::new().with_app_metadata(text.clone())).app_metadata;
            assert_eq!(trim_resume_point(std::str::from_utf8(&padded).unwrap()).unwrap(), text);
            assert_eq!(trim_resume_point(&text).unwrap(), text);
            let foreign = format!("{text}{:032x}", point.digest | 1);
            assert_eq!(trim_resume_point(&foreign).unwrap_err().code, ErrorCode::ReplayDiffers);
            point.extend(rows, 7);
        }
    }
}
