//! Serves the console: its page at `/`, and its other files below `/console/`. They are the same for everybody, so they
//! need no credential, and are not part of the API.
//!
//! The content security policy allows no inline script or style, and no Trusted Types policy.
//!
//! INVARIANT: the page can load and call nothing but this server, and cannot turn a text into markup or code.

use std::io::Read;

use axum::{body::Body, response::Response};
use bytes::Bytes;
use greylag_protocol::{MeshError, Result};
use hyper::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, VARY,
};

use super::{Server, call::Call};
use crate::session::header_text;

const PAGE: &str = "index.html";
const POLICY: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

/// A file in each encoding that it has; the others are empty. It has `plain` or `gzip`.
#[derive(Debug, Clone, Copy)]
pub struct Asset {
    pub media_type: &'static str,
    pub plain: &'static [u8],
    pub gzip: &'static [u8],
    pub brotli: &'static [u8],
}

/// The file at this path, and whether its name changes with its content.
pub(super) fn find_file(server: &Server, path: &str) -> Option<(Asset, bool)> {
    let name = if path == "/" { PAGE } else { path.strip_prefix("/console/").filter(|name| *name != PAGE)? };
    Some(((server.parts.find_asset)(name)?, name.contains('-')))
}

pub(super) fn serve_file(call: &Call, asset: Asset, is_immutable: bool) -> Result<Response> {
    let accepted = header_text(&call.headers, ACCEPT_ENCODING.as_str())?.unwrap_or_default();
    let encodings = [("br", asset.brotli), ("gzip", asset.gzip)];
    let packed = encodings.into_iter().find(|(name, content)| !content.is_empty() && accepts(accepted, name));
    let mut response = Response::new(Body::from(match packed {
        Some((_, content)) => Bytes::from_static(content),
        None if asset.gzip.is_empty() => Bytes::from_static(asset.plain),
        None => inflate(asset.gzip)?,
    }));
    let headers = response.headers_mut();
    headers.extend(packed.map(|(name, _)| (CONTENT_ENCODING, HeaderValue::from_static(name))));
    let caching = if is_immutable { "public, max-age=31536000, immutable" } else { "no-cache" };
    let fixed = [
        (CONTENT_TYPE, asset.media_type),
        (CACHE_CONTROL, caching),
        (VARY, "accept-encoding"),
        (CONTENT_SECURITY_POLICY, POLICY),
    ];
    headers.extend(fixed.map(|(name, value)| (name, HeaderValue::from_static(value))));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    headers.insert("referrer-policy", HeaderValue::from_static("no-referrer"));
    headers.insert("cross-origin-opener-policy", HeaderValue::from_static("same-origin"));
    Ok(response)
}

/// `gzip;q=0` refuses it.
fn accepts(header: &str, encoding: &str) -> bool {
    header.split(',').any(|item| {
        let (name, weight) = item.split_once(';').unwrap_or((item, ""));
        let is_refused = weight.trim().strip_prefix("q=").is_some_and(|weight| weight.parse() == Ok(0.0));
        name.trim().eq_ignore_ascii_case(encoding) && !is_refused
    })
}

fn inflate(gzip: &[u8]) -> Result<Bytes> {
    let mut plain = Vec::new();
    let read = flate2::read::GzDecoder::new(gzip).read_to_end(&mut plain);
    read.map(|_| plain.into())
        .map_err(|error| MeshError::internal(format!("a file of the console is damaged: {error}")))
}
