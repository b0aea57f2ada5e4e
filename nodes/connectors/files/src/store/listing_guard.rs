//! Refuses replies of an object store that would stall its XML parser, and has the odd keys of listings marked.
//!
//! object_store 0.13 reads listings and receipts with quick-xml 0.39, whose time grows with the square of a tag's
//! attributes (RUSTSEC-2026-0194), and whose memory grows with its namespace declarations, which are attributes too
//! (RUSTSEC-2026-0195). The limit can go when object_store uses quick-xml 0.41.
//!
//! INVARIANT: no reply that object_store parses has more than [`ATTRIBUTES_MAX`] attributes. The content of objects
//! passes unread.

use async_trait::async_trait;
use object_store::client::{HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};

use super::odd_keys::mark_odd_keys;

/// The most attributes of one reply. A page of Azure's listings has 5,000 names, each of which may have one.
const ATTRIBUTES_MAX: usize = 20_000;

#[derive(Debug, thiserror::Error)]
#[error("the store's reply has more than {ATTRIBUTES_MAX} XML attributes; check `endpoint`")]
pub(super) struct TooManyAttributes;

#[derive(Debug)]
pub(super) struct GuardedClient(pub HttpClient);

#[async_trait]
impl HttpService for GuardedClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_listing = lists_objects(&request);
        let is_object = request.method() == "GET" && !is_listing;
        let response = self.0.execute(request).await?;
        // object_store does not parse the body of an error, and retries by its status even if the body breaks off.
        if is_object || !response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        if count_attributes(&body) > ATTRIBUTES_MAX {
            return Err(HttpError::new(HttpErrorKind::Decode, TooManyAttributes));
        }
        let body = if is_listing { mark_odd_keys(&body).into_owned().into() } else { body };
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// Recognises the listings of S3 and Google (`list-type`) and of Azure (`comp`).
fn lists_objects(request: &HttpRequest) -> bool {
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    parameters.any(|parameter| parameter.starts_with("list-type=") || parameter == "comp=list")
}

/// Counts each `=` that is followed by a quote. That includes text which only looks like an attribute, so no way of
/// writing a tag can hide one.
fn count_attributes(xml: &[u8]) -> usize {
    let begins_value = |at: &usize| matches!(xml[at + 1..].trim_ascii_start().first(), Some(b'"' | b'\''));
    memchr::memchr_iter(b'=', xml).filter(begins_value).count()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::TryStreamExt;
    use greylag_protocol::ErrorCode;
    use object_store::{ObjectStore, ObjectStoreExt, PutMode, aws::AmazonS3Builder};
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    use super::*;
    use crate::store::{client::translate_store_error, transport::Transport};

    /// Starts a store that answers every request with an empty listing that has this many attributes.
    async fn open_store(attributes: usize) -> (impl ObjectStore, usize) {
        let attributes: String = (0..attributes).map(|number| format!("<Other a{number} = ''/>")).collect();
        let body = format!("<ListBucketResult>{attributes}</ListBucketResult>");
        (serve_replies(vec![write_reply("200 OK", body.len(), &body)]).await, body.len())
    }

    fn write_reply(status: &str, length: usize, body: &str) -> String {
        format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
    }

    /// Starts a store that sends these replies in turn.
    async fn serve_replies(replies: Vec<String>) -> impl ObjectStore {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            for reply in replies.iter().cycle() {
                let (stream, _) = listener.accept().await.unwrap();
                let mut lines = BufReader::new(stream).lines();
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                lines.get_mut().write_all(reply.as_bytes()).await.unwrap();
            }
        });
        let permissions = greylag_config::Sources { allow_http: true, ..Default::default() };
        let builder = AmazonS3Builder::new()
            .with_bucket_name("bucket")
            .with_endpoint(endpoint)
            .with_allow_http(true)
            .with_access_key_id("id")
            .with_secret_access_key("secret")
            .with_http_connector(Transport::new(&Default::default(), permissions, Vec::new()).unwrap());
        builder.build().unwrap()
    }

    #[tokio::test]
    async fn a_listing_is_refused_only_beyond_the_limit() {
        let (store, _) = open_store(ATTRIBUTES_MAX).await;
        assert_eq!(store.list(None).try_collect::<Vec<_>>().await.unwrap(), []);

        let (store, _) = open_store(ATTRIBUTES_MAX + 1).await;
        let error = translate_store_error("lake", &store.list(None).try_collect::<Vec<_>>().await.unwrap_err());
        assert_eq!(error.code, ErrorCode::SourceRefused);
        assert!(error.message.contains("more than 20000 XML attributes"), "{error}");
    }

    #[tokio::test]
    async fn an_object_may_hold_any_xml() {
        let (store, length) = open_store(ATTRIBUTES_MAX + 1).await;
        let object = store.get(&"data.xml".into()).await.unwrap();
        assert_eq!(object.bytes().await.unwrap().len(), length);
    }

    #[tokio::test]
    async fn a_write_is_retried_after_an_error_whose_body_breaks_off() {
        let broken = write_reply("503 Slow Down", 100, "<Error>");
        let done = write_reply("200 OK\r\netag: \"1\"", 0, "");
        let store = serve_replies(vec![broken, done]).await;
        let receipt = store.put_opts(&"empty".into(), "".into(), PutMode::Create.into()).await.unwrap();
        assert_eq!(receipt.e_tag.unwrap(), "\"1\"");
    }

    #[test]
    fn every_spelling_of_an_attribute_counts() {
        assert_eq!(count_attributes(b"<a b=\"1\" c='<' xmlns:d =\n\t\"2\">"), 3);
        assert_eq!(count_attributes(b"<Key>year=2026/part=</Key>="), 0);
    }
}
