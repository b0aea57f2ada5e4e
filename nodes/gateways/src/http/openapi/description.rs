//! The description of one operation, to which its inputs and its output add their parts.

use hyper::StatusCode;
use utoipa::{
    ToSchema,
    openapi::{
        Content, HeaderBuilder, KnownFormat, Object, ObjectBuilder, Ref, RefOr, Required, Response, Schema,
        SchemaFormat, Type,
        path::{Operation, Parameter},
        request_body::RequestBody,
    },
};

#[derive(Default)]
pub(in crate::http) struct Description {
    pub(super) operation: Operation,
    /// What the operation refers to, by name.
    pub(super) schemas: Vec<(String, RefOr<Schema>)>,
}

impl Description {
    pub(in crate::http) fn add_parameters(&mut self, parameters: impl IntoIterator<Item = Parameter>) {
        self.operation.parameters.get_or_insert_default().extend(parameters.into_iter().map(RefOr::T));
    }

    pub(in crate::http) fn add_body<T: ToSchema>(&mut self, media_type: &str) {
        let schema = self.refer_to::<T>();
        let body = self.operation.request_body.get_or_insert_with(|| RefOr::T(RequestBody::new()));
        if let RefOr::T(body) = body {
            body.required = Some(Required::True);
            body.content.insert(media_type.to_owned(), RefOr::T(Content::new(Some(schema))));
        }
    }

    /// For lines of JSON, `T` is one line.
    pub(in crate::http) fn add_result<T: ToSchema>(&mut self, status: StatusCode, media_type: &str) {
        let schema = self.refer_to::<T>();
        self.add_content(status, media_type, schema);
    }

    pub(in crate::http) fn add_text_result(&mut self, media_type: &str) {
        self.add_content(StatusCode::OK, media_type, Object::with_type(Type::String).into());
    }

    pub(in crate::http) fn add_binary_result(&mut self, media_type: &str) {
        let format = SchemaFormat::KnownFormat(KnownFormat::Binary);
        let schema = ObjectBuilder::new().schema_type(Type::String).format(Some(format));
        self.add_content(StatusCode::OK, media_type, schema.into());
    }

    pub(in crate::http) fn add_header(&mut self, status: StatusCode, name: &str, meaning: &str) {
        let header = HeaderBuilder::new().schema(Some(Object::with_type(Type::String))).description(Some(meaning));
        self.change_response(status, |response| {
            response.headers.insert(name.to_owned(), RefOr::T(header.build()));
        });
    }

    pub(super) fn refer_to<T: ToSchema>(&mut self) -> RefOr<Schema> {
        self.schemas.push((T::name().into_owned(), T::schema()));
        T::schemas(&mut self.schemas);
        Ref::from_schema_name(T::name()).into()
    }

    fn add_content(&mut self, status: StatusCode, media_type: &str, schema: RefOr<Schema>) {
        self.change_response(status, |response| {
            response.content.insert(media_type.to_owned(), RefOr::T(Content::new(Some(schema))));
        });
    }

    fn change_response(&mut self, status: StatusCode, change: impl FnOnce(&mut Response)) {
        let entry = self.operation.responses.responses.entry(status.as_str().to_owned());
        let empty = || RefOr::T(Response::new(status.canonical_reason().unwrap_or_default()));
        if let RefOr::T(response) = entry.or_insert_with(empty) {
            change(response);
        }
    }
}
