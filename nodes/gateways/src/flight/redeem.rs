//! Where a ticket can be redeemed, and what happens then.

use arrow_flight::Location;
use greylag_client::{
    GatewayAddress,
    wire::{CORRECTION_HEADER, MISSING_SOURCES_HEADER, QUERY_HEADER, write_correction},
};
use greylag_protocol::{
    Result,
    partial::get_label,
    resume::ResumePoint,
    statement::{Session, SessionOptions},
};
use tonic::Response;

use super::{
    gateway::Gateway,
    jobs,
    messages::header_value,
    parameters,
    results::{self, FlightStream},
    ticket::{Purpose, Ticket},
};

/// Flight's URI for "use the connection on which this info was received".
const SAME_CONNECTION: &str = "arrow-flight-reuse-connection://?";

impl Gateway {
    /// Locations where a ticket can be redeemed. An empty list means this connection only. Clients get an empty list
    /// unless they request failover, because drivers such as ADBC's try all other locations before their own
    /// connection, whatever the order. Clients with failover get this connection and then all other servers. They send
    /// their token to every listed location, so a gateway without TLS lists only loopback addresses.
    pub(super) fn locations(&self, follows: bool) -> Vec<Location> {
        if !follows {
            return Vec::new();
        }
        let mut others = (self.gateways)();
        others.sort();
        others.dedup();
        others.retain(|gateway| *gateway != self.own);
        let mut others: Vec<_> = others.into_iter().map(|gateway| GatewayAddress::new(gateway, self.tls)).collect();
        others.retain(GatewayAddress::is_private);
        if others.is_empty() {
            return Vec::new();
        }
        let others = others.iter().map(GatewayAddress::to_string);
        std::iter::once(SAME_CONNECTION.to_owned()).chain(others).map(|uri| Location { uri }).collect()
    }

    /// Runs the statement of a verified ticket.
    pub(super) async fn run(
        &self,
        mut session: Session,
        ticket: Ticket,
        resume: ResumePoint,
    ) -> Result<Response<FlightStream>> {
        let trace = session.options.trace.or(ticket.options.trace);
        // A client may redeem the ticket of a statement again, at any gateway. That of a prepared one runs anew each time.
        let write_id = (ticket.purpose == Purpose::Statement).then_some(ticket.nonce);
        session.options = SessionOptions { resume, trace, write_id, ..ticket.options.clone() };
        let kept = match ticket.purpose {
            Purpose::Job => jobs::results(self, &session, &ticket).await?,
            _ => None,
        };
        let running = match kept {
            Some(running) => running,
            None => {
                let parameters = ticket.parameters.as_ref().map(parameters::read).transpose()?;
                self.service.execute(&session, &ticket.sql, parameters).await?
            }
        };
        let (query, correction) = (running.query, running.correction.as_deref().map(write_correction));
        let label = get_label(&running.schema).map(str::to_owned);
        let guard = self.running.enter(ticket.nonce, query)?;
        let mut response = Response::new(results::stream(running, &session.options, guard, &self.closing));
        response.metadata_mut().insert(QUERY_HEADER, header_value(query.to_string())?);
        if let Some(correction) = correction {
            response.metadata_mut().insert(CORRECTION_HEADER, header_value(correction)?);
        }
        if let Some(label) = label {
            response.metadata_mut().insert(MISSING_SOURCES_HEADER, header_value(label)?);
        }
        Ok(response)
    }
}
