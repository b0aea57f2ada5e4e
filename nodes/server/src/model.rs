//! The node's language model and embedding model, from its configuration.

use std::{sync::Arc, time::Duration};

use greylag_actors::ports::edge::Secrets;
use greylag_config::Embeddings;
use greylag_egress::Route;
use greylag_gateways::{
    model::{CHAT_PATH, EMBEDDINGS_PATH, Model, ModelSettings},
    outbound::Endpoint,
};
use greylag_protocol::{MeshError, Result};

/// `None` if the configuration names none. Nothing is called yet. GL6001 naming the key.
pub fn open_model(config: &greylag_config::Model, secrets: &dyn Secrets, route: &Route) -> Result<Option<Arc<Model>>> {
    open_endpoint(["model", CHAT_PATH], config, secrets, route)
}

pub fn open_embedder(config: &Embeddings, secrets: &dyn Secrets, route: &Route) -> Result<Option<Arc<Model>>> {
    let Embeddings { url, name, key, ca, allow_http } = config.clone();
    let config = greylag_config::Model { url, name, key, ca, allow_http, ..Default::default() };
    open_endpoint(["embeddings", EMBEDDINGS_PATH], &config, secrets, route)
}

fn open_endpoint(
    [section, path]: [&str; 2],
    config: &greylag_config::Model,
    secrets: &dyn Secrets,
    route: &Route,
) -> Result<Option<Arc<Model>>> {
    let Some(url) = &config.url else { return Ok(None) };
    let key = config.key.as_deref().map(|reference| secrets.resolve(reference)).transpose();
    let settings = ModelSettings {
        endpoint: Endpoint::on_route(route, section, [url, path], config.ca.as_deref(), config.allow_http)?,
        name: config.name.clone(),
        key: key.map_err(|error| MeshError::invalid_config(format!("`{section}.key`: {}", error.message)))?,
        timeout: Duration::from_millis(config.timeout_ms),
        tasks_max: config.tasks_max as usize,
        steps_max: config.steps_max as usize,
    };
    Ok(Some(Arc::new(Model::new(settings)?)))
}
