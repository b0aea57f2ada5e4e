//! Chooses the server at which a ticket is redeemed. Flight allows that only at the ticket's locations, or at the server
//! that has issued it if it has none. Equal tickets may mean other rows at another server.

use arrow_flight::Location;
use greylag_connectors_base::options::OptionReader;
use greylag_protocol::{MeshError, Result};
use url::Url;

const SERVERS_MAX: usize = 256;
/// A location with this scheme stands for the connection that the ticket has come over.
const SAME_CONNECTION: &str = "arrow-flight-reuse-connection:";
const FORM: &str = "`grpc+tls://host:port` or `grpc://host:port`";

pub(super) struct Locations {
    /// The first server is that of `endpoint`. All have the scheme `http` or `https`.
    pub servers: Vec<Url>,
    /// Every ticket is redeemed at `endpoint`, for a single server that calls itself by another name.
    are_ignored: bool,
}

fn parse_server(text: &str) -> Option<Url> {
    let url = match text.split_once("://")? {
        ("grpc" | "grpc+tcp" | "http", rest) => Url::parse(&format!("http://{rest}")).ok()?,
        ("grpc+tls" | "https", rest) => Url::parse(&format!("https://{rest}")).ok()?,
        _ => return None,
    };
    (url.as_str() == url.origin().ascii_serialization() + "/").then_some(url)
}

impl Locations {
    pub(super) fn parse(reader: &OptionReader<'_>) -> Result<Self> {
        let endpoint = parse_server(reader.required("endpoint")?);
        let mut servers = vec![endpoint.ok_or_else(|| reader.invalid(format!("option `endpoint` must be {FORM}")))?];
        let are_ignored = reader.text("locations") == Some("ignore");
        if let Some(list) = reader.text("locations")
            && !are_ignored
        {
            let others: Option<Vec<Url>> = list.split(',').map(str::trim).map(parse_server).collect();
            let invalid =
                format!("option `locations` must be `ignore`, or list up to {SERVERS_MAX} servers like {FORM}");
            servers.extend(others.filter(|others| others.len() <= SERVERS_MAX).ok_or_else(|| reader.invalid(invalid))?);
        }
        Ok(Self { servers, are_ignored })
    }

    /// Returns the position of the first declared server that is among the locations of a ticket.
    pub(super) fn choose_server(&self, locations: &[Location]) -> Result<usize> {
        let is_own = |location: &Location| location.uri.is_empty() || location.uri.starts_with(SAME_CONNECTION);
        if self.are_ignored || locations.is_empty() || locations.iter().any(is_own) {
            return Ok(0);
        }
        let named: Vec<Url> = locations.iter().filter_map(|location| parse_server(&location.uri)).collect();
        self.servers.iter().position(|server| named.contains(server)).ok_or_else(|| {
            // Any other form of location may be a signed URL.
            let place = named.first().map_or("a location that is no gRPC server".to_owned(), |url| format!("`{url}`"));
            MeshError::source_refused(format!(
                "a part of the result is at {place}; add it to option `locations`, or set that to `ignore` if it is \
                 another name of `endpoint`"
            ))
        })
    }
}
