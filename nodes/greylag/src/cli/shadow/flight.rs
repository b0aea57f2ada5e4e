//! Any Flight SQL server as the other side. All endpoints of a result are read from that server, so that the token goes
//! nowhere else.

use anyhow::{Context, ensure};
use arrow_flight::{flight_service_client::FlightServiceClient, sql::client::FlightSqlServiceClient};
use async_trait::async_trait;
use greylag_client::GatewayAddress;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

use super::{Other, Server};
use crate::cli::results::rows::{RESULT_BYTES_MAX, Rows};

pub async fn connect(other: &Other) -> anyhow::Result<FlightSqlServiceClient<Channel>> {
    let (scheme, authority) = other.url.split_once("://").unwrap_or_default();
    ensure!(!authority.contains('@'), "credentials belong in --other-token, not in the URL");
    let is_tls = GatewayAddress::parse(&other.url, other.ca.is_some())?.is_tls() || scheme == "grpc+tls";
    let mut endpoint = Endpoint::from_shared(format!("{}://{authority}", if is_tls { "https" } else { "http" }))?;
    if is_tls {
        endpoint = endpoint.tls_config(match &other.ca {
            Some(path) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(std::fs::read(path)?)),
            None => ClientTlsConfig::new().with_webpki_roots(),
        })?;
    }
    let service = FlightServiceClient::new(endpoint.connect().await?).max_decoding_message_size(RESULT_BYTES_MAX);
    let mut client = FlightSqlServiceClient::new_from_inner(service);
    other.token.iter().for_each(|token| client.set_token(token.trim().to_owned()));
    other.headers.iter().for_each(|(name, value)| client.set_header(name, value));
    Ok(client)
}

#[async_trait]
impl Server for FlightSqlServiceClient<Channel> {
    async fn fetch(&mut self, sql: &str, rows: &mut Rows) -> anyhow::Result<()> {
        for endpoint in self.execute(sql.to_owned(), None).await?.endpoint {
            rows.add_batches(self.do_get(endpoint.ticket.context("an endpoint has no ticket")?).await?).await?;
        }
        Ok(())
    }
}
