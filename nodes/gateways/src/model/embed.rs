//! One call of the Embeddings API.

use async_trait::async_trait;
use greylag_protocol::{ErrorCode, MeshError, Result, memories::Embedder};
use serde::Deserialize;
use serde_json::json;

use super::Model;

const DIMENSIONS_MAX: usize = 4_096;

#[derive(Deserialize)]
struct Embeddings {
    data: [Embedding; 1],
}

#[derive(Deserialize)]
struct Embedding {
    embedding: Vec<f32>,
}

#[async_trait]
impl Embedder for Model {
    fn get_model(&self) -> &str {
        &self.settings.name
    }

    async fn embed(&self, text: &str) -> Result<Vec<f32>> {
        let body = json!({ "model": self.settings.name, "input": text });
        let reply = self.send_with_retries(body.to_string().into(), None).await?;
        // A cosine needs a length that is neither zero nor infinite.
        let is_usable = |of: &[f32]| of.len() <= DIMENSIONS_MAX && of.iter().map(|x| x * x).sum::<f32>().is_normal();
        match serde_json::from_slice(&reply) {
            Ok(Embeddings { data: [Embedding { embedding }] }) if is_usable(&embedding) => Ok(embedding),
            _ => {
                let message =
                    format!("the embedding endpoint has returned no vector of up to {DIMENSIONS_MAX} numbers");
                Err(MeshError::new(ErrorCode::ModelFailed, message))
            }
        }
    }
}
