//! Bodies of requests and responses that name their content in the signature of a handler, from
//! which `openapi` describes the route.

use super::error::AdminError;
use super::openapi::{Describe, JSON, Operation};
use crate::http::reply::Reply;
use axum::body::Body;
use axum::extract::rejection::BytesRejection;
use axum::extract::{FromRequest, Request};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use baton_admin_types::{Details, FleetDetails, NodeChanged, NodeGone};
use bytes::Bytes;
use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt as _};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer as _};
use std::convert::Infallible;
use std::marker::PhantomData;
use std::ops::Deref;
use std::time::Duration;
use tokio::time::timeout;

const NDJSON: &str = "application/x-ndjson";
const EVENT_STREAM: &str = "text/event-stream";
const OCTET_STREAM: &str = "application/octet-stream";

/// While there is nothing to report, an empty line is sent at this interval, so that the client
/// does not time out.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Lines that are ready share one write to the socket. So many of them fill its buffer.
const LINES_AT_ONCE: usize = 256;

pub(super) type JsonResult<T> = Result<JsonReply<T>, AdminError>;

/// The bytes of a request that should be a `T`. The handler decides when to parse them, because a
/// large body needs a thread that may block.
pub(super) struct JsonBody<T>(Bytes, PhantomData<T>);

impl<T: DeserializeOwned> JsonBody<T> {
    /// The error message shows `example` as the expected form.
    pub(super) fn parse(&self, example: &str) -> Result<T, AdminError> {
        serde_json::from_slice(self)
            .map_err(|error| AdminError::bad(format!("Send {example}: {error}")))
    }
}

impl<T> Deref for JsonBody<T> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl<T, S: Send + Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = BytesRejection;

    async fn from_request(request: Request, state: &S) -> Result<Self, BytesRejection> {
        let bytes = Bytes::from_request(request, state).await?;
        Ok(Self(bytes, PhantomData))
    }
}

impl<T: JsonSchema> Describe for JsonBody<T> {
    fn describe(operation: &mut Operation<'_>) {
        operation.request::<T>();
    }
}

/// 200 with a `T`, which is already serialized.
pub(super) struct JsonReply<T>(Reply, PhantomData<T>);

impl<T: Serialize> JsonReply<T> {
    pub(super) fn of(value: &T) -> Self {
        Self(Reply::of(value), PhantomData)
    }
}

impl JsonReply<FleetDetails> {
    /// Serializes each node before the next one is made, so that all reuse the same memory. New
    /// blocks are slow to get from a conductor's fragmented heap.
    pub(super) fn of_nodes(nodes: impl Iterator<Item = Details>) -> Self {
        let mut body = br#"{"nodes":"#.to_vec();
        let written = serde_json::Serializer::new(&mut body).collect_seq(nodes);
        written.expect("all keys are strings");
        body.push(b'}');
        Self(Reply::json(body), PhantomData)
    }
}

impl<T> IntoResponse for JsonReply<T> {
    fn into_response(self) -> Response {
        self.0.into_response()
    }
}

impl<T: JsonSchema> Describe for JsonReply<T> {
    fn describe(operation: &mut Operation<'_>) {
        operation.response::<T>(JSON);
    }
}

/// 200 with a stream that has a `T` in each line.
pub(super) struct Lines<T>(Body, PhantomData<T>);

impl<T: Serialize + 'static> Lines<T> {
    pub(super) fn of(lines: impl Stream<Item = T> + Send + 'static) -> Self {
        let text = |line| serde_json::to_string(&line).unwrap_or_default() + "\n";
        let parts = lines.map(text).ready_chunks(LINES_AT_ONCE);
        Self(kept_alive(parts.map(|ready| ready.concat())), PhantomData)
    }
}

/// If the response is a stream of lines or events, ends it when `end` returns.
pub(super) fn streaming_until(
    response: Response,
    end: impl Future<Output = ()> + Send + 'static,
) -> Response {
    let kind = response.headers().get(CONTENT_TYPE);
    if !kind.is_some_and(|kind| kind == NDJSON || kind == EVENT_STREAM) {
        return response;
    }
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(end)))
}

fn kept_alive(parts: impl Stream<Item = String> + Send + 'static) -> Body {
    Body::from_stream(unfold(parts.boxed(), |mut parts| async move {
        let part = timeout(KEEP_ALIVE, parts.next()).await;
        let part = part.unwrap_or_else(|_| Some("\n".to_owned()))?;
        Some((Ok::<_, Infallible>(Bytes::from(part)), parts))
    }))
}

impl<T> IntoResponse for Lines<T> {
    fn into_response(self) -> Response {
        ([(CONTENT_TYPE, NDJSON)], self.0).into_response()
    }
}

impl<T: JsonSchema> Describe for Lines<T> {
    fn describe(operation: &mut Operation<'_>) {
        operation.response::<T>(NDJSON);
    }
}

/// 200 with a stream that is either one `T`, or an `L` in each line.
pub(super) struct JsonOrLines<T, L>(Response, PhantomData<(T, L)>);

impl<T, L> JsonOrLines<T, L> {
    pub(super) fn new(has_lines: bool, parts: impl Stream<Item = String> + Send + 'static) -> Self {
        let headers = [(CONTENT_TYPE, if has_lines { NDJSON } else { JSON })];
        Self((headers, kept_alive(parts)).into_response(), PhantomData)
    }
}

impl<T, L> IntoResponse for JsonOrLines<T, L> {
    fn into_response(self) -> Response {
        self.0
    }
}

impl<T: JsonSchema, L: JsonSchema> Describe for JsonOrLines<T, L> {
    fn describe(operation: &mut Operation<'_>) {
        <(JsonReply<T>, Lines<L>)>::describe(operation);
    }
}

/// 202 without a body.
pub(super) struct Accepted;

impl IntoResponse for Accepted {
    fn into_response(self) -> Response {
        Reply::accepted(None).into_response()
    }
}

impl Describe for Accepted {
    fn describe(operation: &mut Operation<'_>) {
        operation.accepted();
    }
}

/// 200 with server-sent events about nodes.
pub(super) struct Events(pub(super) Body);

impl IntoResponse for Events {
    fn into_response(self) -> Response {
        let headers = [(CONTENT_TYPE, EVENT_STREAM), (CACHE_CONTROL, "no-store")];
        (headers, self.0).into_response()
    }
}

impl Describe for Events {
    fn describe(operation: &mut Operation<'_>) {
        operation.response::<String>(EVENT_STREAM);
        // OpenAPI 3.1 cannot describe the data of events, so these only become components.
        operation.schema::<(NodeChanged, NodeGone)>();
    }
}

/// 200 with a binary file.
pub(super) struct Download(pub(super) Body);

impl IntoResponse for Download {
    fn into_response(self) -> Response {
        ([(CONTENT_TYPE, OCTET_STREAM)], self.0).into_response()
    }
}

impl Describe for Download {
    fn describe(operation: &mut Operation<'_>) {
        operation.response::<String>(OCTET_STREAM);
    }
}
