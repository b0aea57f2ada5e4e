//! Sends a trigger's firing, signed as the Standard Webhooks specification says.
//!
//! INVARIANT: no error contains the key, the URL's path or anything of the reply but its status.

use std::{
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use async_trait::async_trait;
use base64::{Engine, prelude::BASE64_STANDARD};
use greylag_config::{Egress, Sources};
use greylag_connectors_base::{
    egress::{Origin, check_encryption, translate_request_error},
    threads::await_io,
};
use greylag_ports::edge::Receiver;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    state::{Firing, Trigger},
};
use reqwest::header::CONTENT_TYPE;
use ring::hmac;
use url::Url;

const REPLY_MAX: Duration = Duration::from_secs(15);
const KEY_BYTES_MIN: usize = 24;

pub(crate) struct Webhook {
    origin: Origin,
    key: hmac::Key,
}

impl Webhook {
    pub(crate) async fn open(trigger: &Trigger, secret: &str, permissions: Sources, egress: &Egress) -> Result<Self> {
        let is_plain = |url: &Url| ["http", "https"].contains(&url.scheme()) && !url.authority().contains('@');
        let url = Url::parse(&trigger.url).ok().filter(is_plain);
        let url = url.ok_or_else(|| {
            MeshError::invalid_resource("`url` must be like `https://host/path`, without credentials")
        })?;
        check_encryption("url", &url, permissions).map_err(|_| {
            MeshError::invalid_resource(
                "`url` has no TLS: use `https://`, or set `sources.allow_http` on the coordinators",
            )
        })?;
        let key = BASE64_STANDARD.decode(secret.trim().trim_start_matches("whsec_")).ok();
        let key = key.filter(|key| key.len() >= KEY_BYTES_MIN);
        let key = key.ok_or_else(|| {
            MeshError::invalid_resource(format!("`secret` must name at least {KEY_BYTES_MIN} bytes in Base64"))
        })?;
        let origin = Origin::open(url, trigger.tls_ca.as_deref().map(Path::new), egress).await?;
        Ok(Self { origin, key: hmac::Key::new(hmac::HMAC_SHA256, &key) })
    }
}

#[async_trait]
impl Receiver for Webhook {
    async fn deliver_firing(&self, Firing { id, body, .. }: &Firing) -> Result<()> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let signature = BASE64_STANDARD.encode(hmac::sign(&self.key, format!("{id}.{now}.{body}").as_bytes()));
        let request = (self.origin.client.post(self.origin.url.clone()))
            .header(CONTENT_TYPE, "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", now)
            .header("webhook-signature", format!("v1,{signature}"))
            .timeout(REPLY_MAX)
            .body(body.clone());
        let why = match await_io(async { Ok(request.send().await.map_err(translate_request_error)?.status()) }).await {
            Ok(status) if status.is_success() => return Ok(()),
            Ok(status) => format!("status {}", status.as_u16()),
            Err(error) => error.message,
        };
        Err(MeshError::new(ErrorCode::WebhookFailed, format!("the webhook: {why}")))
    }
}
