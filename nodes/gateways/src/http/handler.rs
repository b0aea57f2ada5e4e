//! Handlers are functions from a [`Call`] and typed inputs to a typed output. The same types read the request, make the
//! response and describe both in the OpenAPI document.
//!
//! INVARIANT: a handler gets parameters and body only through its inputs, so it can use none that is not described.

use std::marker::PhantomData;

use axum::{body::Body, response::Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use greylag_protocol::{MeshError, Result, statement::Session};
use hyper::{
    StatusCode,
    header::{CONTENT_TYPE, HeaderValue},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use utoipa::{IntoParams, ToSchema, openapi::path::ParameterIn};

use super::{call::Call, fault, openapi::Description};

pub(super) const JSON: &str = "application/json";

/// An argument of a handler.
pub(super) trait Input: Sized + Send + 'static {
    fn extract(call: &Call) -> Result<Self>;
    fn describe(description: &mut Description);
}

/// The result of a handler.
pub(super) trait Output {
    fn into_response(self) -> Response;
    fn describe(description: &mut Description);
}

pub(super) trait Handler<Inputs> {
    fn run(self, call: Call) -> BoxFuture<'static, Result<Response>>;
    fn describe(self, description: &mut Description);
}

macro_rules! implement_handler {
    ($($value:ident: $input:ident),*) => {
        impl<F, Running, O, $($input: Input),*> Handler<($($input,)*)> for F
        where
            F: FnOnce(Call, $($input),*) -> Running + Send + 'static,
            Running: Future<Output = Result<O>> + Send + 'static,
            O: Output,
        {
            fn run(self, call: Call) -> BoxFuture<'static, Result<Response>> {
                Box::pin(async move {
                    $(let $value = $input::extract(&call)?;)*
                    self(call, $($value),*).await.map(O::into_response)
                })
            }

            fn describe(self, description: &mut Description) {
                $($input::describe(description);)*
                O::describe(description);
            }
        }
    };
}

implement_handler!();
implement_handler!(first: A);
implement_handler!(first: A, second: B);
implement_handler!(first: A, second: B, third: C);

/// Parameters in the path. The fields of `T` are texts, which the handler checks after it has authenticated the caller.
pub(super) struct Path<T>(pub(super) T);

/// Parameters in the query, as optional texts. Others are ignored.
pub(super) struct Query<T>(pub(super) T);

impl<T: DeserializeOwned + IntoParams + Send + 'static> Input for Path<T> {
    fn extract(call: &Call) -> Result<Self> {
        read_parameters(json!(call.path)).map(Self)
    }

    fn describe(description: &mut Description) {
        description.add_parameters(T::into_params(|| Some(ParameterIn::Path)));
    }
}

impl<T: DeserializeOwned + IntoParams + Send + 'static> Input for Query<T> {
    fn extract(call: &Call) -> Result<Self> {
        read_parameters(json!(call.query)).map(Self)
    }

    fn describe(description: &mut Description) {
        description.add_parameters(T::into_params(|| Some(ParameterIn::Query)));
    }
}

fn read_parameters<T: DeserializeOwned>(texts: Value) -> Result<T> {
    serde_json::from_value(texts).map_err(|e| MeshError::internal(format!("the parameters do not fit the call: {e}")))
}

/// A body in JSON that has not been read yet: its memory is charged to a caller, who must authenticate first.
pub(super) struct JsonBody<T>(PhantomData<fn() -> T>);

impl<T: DeserializeOwned> JsonBody<T> {
    /// GL6002 naming what does not fit.
    pub(super) async fn read(self, call: &mut Call, session: &Session) -> Result<T> {
        parse_json(&call.read_body(&session.principal).await?)
    }

    /// For a caller that has not authenticated yet. All such callers share one small allowance.
    pub(super) async fn read_anonymously(self, call: &mut Call) -> Result<T> {
        parse_json(&call.read_body(&crate::front::nobody()).await?)
    }
}

fn parse_json<T: DeserializeOwned>(body: &Bytes) -> Result<T> {
    serde_json::from_slice(if body.is_empty() { b"{}" } else { body })
        .map_err(|e| MeshError::invalid_resource(format!("the request's body is not as expected: {e}")))
}

impl<T: ToSchema + 'static> Input for JsonBody<T> {
    fn extract(_call: &Call) -> Result<Self> {
        Ok(Self(PhantomData))
    }

    fn describe(description: &mut Description) {
        description.add_body::<T>(JSON);
    }
}

/// A body in YAML, and therefore also in JSON, of the shape `T`. The node's [`Documents`](super::Documents) parse it.
pub(super) struct YamlBody<T>(PhantomData<fn() -> T>);

impl<T> YamlBody<T> {
    pub(super) async fn read(self, call: &mut Call, session: &Session) -> Result<String> {
        String::from_utf8(call.read_body(&session.principal).await?.into())
            .map_err(|_| MeshError::invalid_resource("the documents are not valid UTF-8"))
    }
}

impl<T: ToSchema + 'static> Input for YamlBody<T> {
    fn extract(_call: &Call) -> Result<Self> {
        Ok(Self(PhantomData))
    }

    fn describe(description: &mut Description) {
        description.add_body::<T>(JSON);
        description.add_body::<T>("application/yaml");
    }
}

/// A response with a JSON document of the shape `T`.
pub(super) struct Json<T> {
    pub(super) response: Response,
    shape: PhantomData<fn() -> T>,
}

impl<T> Json<T> {
    pub(super) fn new(value: &T) -> Result<Self>
    where
        T: Serialize,
    {
        let value = serde_json::to_value(value);
        Ok(Self::from_value(&value.map_err(|e| MeshError::internal(format!("a reply cannot be written: {e}")))?))
    }

    /// For a document that is made elsewhere.
    pub(super) fn from_value(value: &Value) -> Self {
        let mut response = Response::new(Body::from(format!("{value}\n")));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
        response.headers_mut().insert("cache-control", HeaderValue::from_static("no-store"));
        Self { response, shape: PhantomData }
    }

    /// For an error that needs a status or headers of its own.
    pub(super) fn from_error(status: StatusCode, error: &MeshError) -> Self {
        Self { response: fault::with_status(status, error), shape: PhantomData }
    }
}

impl<T: ToSchema> Output for Json<T> {
    fn into_response(self) -> Response {
        self.response
    }

    fn describe(description: &mut Description) {
        description.add_result::<T>(StatusCode::OK, JSON);
    }
}
