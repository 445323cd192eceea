//! Turns traces into spans, and writes them as an `ExportTraceServiceRequest` of OTLP.
//!
//! `docs/monitoring.md#traces` lists the spans and their attributes.
//!
//! Each stage begins where the one before it ends, and has length 0 if it was over already, as for a duplicate. A
//! refused envelope ends in its stage with an error. A configuration update has `Broadcast.ProcessConfigUpdateMsg` and
//! `Broadcast.Configure`, and one from `osnadmin` is not traced. In a refused envelope the attributes are only claims.
//! The names `ProcessNormalMsg`, `WaitReady` and `Order`, and `traceparent` in the call's metadata, follow a proposal
//! for Fabric: <https://github.com/hyperledger/fabric/pull/5535>. A trace context inside a signed transaction is
//! ignored.

use std::time::{Instant, UNIX_EPOCH};

use fabric_proto::common::{HeaderType, Status};
use prost::{Message, Oneof};

use super::trace::{Stage, Trace};

/// The encoded request for the spans of one process.
pub(super) fn request(resource: &[(String, String)], spans: Vec<Span>) -> Vec<u8> {
    let resource = Resource { attributes: resource.iter().map(|(key, value)| text(key, value)).collect() };
    let scope = Scope { name: "frontend-shim".to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() };
    let scope_spans = ScopeSpans { scope, spans };
    Request { resource_spans: ResourceSpans { resource, scope_spans } }.encode_to_vec()
}

/// How many spans a collector says that it has refused, in an answer that is otherwise a success.
pub(super) fn rejected(response: &[u8]) -> u64 {
    Response::decode(response).ok().and_then(|it| it.partial_success).map_or(0, |it| it.rejected_spans)
}

/// The span of the call, and then those of its stages.
pub(super) fn spans(trace: &Trace, mut new_id: impl FnMut() -> u64) -> Vec<Span> {
    let subject = trace.subject.get();
    let mut attributes = Vec::new();
    if let Some(subject) = subject {
        attributes.extend([text("fabric.channel_id", &subject.channel), text("fabric.tx_id", &subject.tx_id)]);
        attributes.extend(subject.header_type.map(|it| text("fabric.tx_type", it.as_str_name())));
    }
    attributes.extend(trace.block.map(|number| attribute("fabric.block.number", Value::Number(number))));
    attributes.extend(trace.is_duplicate.then(|| attribute("ordering.duplicate", Value::Flag(true))));
    let since_1970 = trace.arrived_at.duration_since(UNIX_EPOCH).unwrap_or_default();
    let unix_ns = |at: Instant| (since_1970 + at.duration_since(trace.arrived)).as_nanos() as u64;
    let mut span = |name: &str, parent: Option<u64>, (start, end), failure: Option<&str>| Span {
        trace_id: trace.id.to_be_bytes().into(),
        span_id: new_id().to_be_bytes().into(),
        trace_state: trace.parent.as_ref().and_then(|it| it.state.as_deref()).unwrap_or_default().to_owned(),
        parent_span_id: parent.map(|id| id.to_be_bytes().into()).unwrap_or_default(),
        name: name.to_owned(),
        kind: KIND_INTERNAL,
        start_unix_ns: unix_ns(start),
        end_unix_ns: unix_ns(end),
        attributes: attributes.clone(),
        status: failure.map(|why| SpanStatus { message: why.to_owned(), code: STATUS_ERROR }),
    };

    let answered = trace.ends.get(Stage::Held as usize).copied().unwrap_or(trace.last_end());
    let refusal = trace.failure.filter(|_| trace.answer != Some(Status::Success));
    let client = trace.parent.as_ref().map(|parent| parent.span_id);
    let mut call = span("Broadcast.ProcessMessage", client, (trace.arrived, answered), refusal);
    call.kind = KIND_SERVER;
    call.attributes.extend(trace.answer.map(|status| text("fabric.response.status", status.as_str_name())));

    let is_update = subject.is_some_and(|subject| subject.header_type == Some(HeaderType::ConfigUpdate));
    let (mut spans, mut start) = (vec![call], trace.arrived);
    for (stage, end) in Stage::ALL.into_iter().zip(&trace.ends) {
        let failure = trace.failure.filter(|_| stage as usize + 1 == trace.ends.len());
        let name = if is_update { name_for_update(stage) } else { name(stage) };
        spans.push(Span { parent_span_id: spans[0].span_id.clone(), ..span(name, None, (start, *end), failure) });
        start = *end;
    }
    spans
}

const fn name(stage: Stage) -> &'static str {
    match stage {
        Stage::Ready => "Broadcast.WaitReady",
        Stage::Admitted => "Broadcast.ProcessNormalMsg",
        Stage::Held => "Broadcast.Order",
        Stage::Decided => "Ordering.Decide",
        Stage::Certified => "Ordering.Certify",
        Stage::Delivered => "Ordering.Deliver",
    }
}

const fn name_for_update(stage: Stage) -> &'static str {
    match stage {
        Stage::Admitted => "Broadcast.ProcessConfigUpdateMsg",
        Stage::Held => "Broadcast.Configure",
        other => name(other),
    }
}

fn text(key: &str, value: &str) -> Attribute {
    attribute(key, Value::Text(value.to_owned()))
}

fn attribute(key: &str, value: Value) -> Attribute {
    Attribute { key: key.to_owned(), value: AnyValue { value: Some(value) } }
}

// OTLP's messages, with only the fields that are used. A list of one element has the same bytes as a single field.

#[derive(Message)]
struct Request {
    #[prost(message, required, tag = 1)]
    resource_spans: ResourceSpans,
}

#[derive(Message)]
struct ResourceSpans {
    #[prost(message, required, tag = 1)]
    resource: Resource,
    #[prost(message, required, tag = 2)]
    scope_spans: ScopeSpans,
}

#[derive(Message)]
struct Resource {
    #[prost(message, repeated, tag = 1)]
    attributes: Vec<Attribute>,
}

#[derive(Message)]
struct ScopeSpans {
    #[prost(message, required, tag = 1)]
    scope: Scope,
    #[prost(message, repeated, tag = 2)]
    spans: Vec<Span>,
}

#[derive(Message)]
struct Scope {
    #[prost(string, tag = 1)]
    name: String,
    #[prost(string, tag = 2)]
    version: String,
}

#[derive(Message)]
pub(super) struct Span {
    #[prost(bytes, tag = 1)]
    trace_id: Vec<u8>,
    #[prost(bytes, tag = 2)]
    span_id: Vec<u8>,
    #[prost(string, tag = 3)]
    trace_state: String,
    #[prost(bytes, tag = 4)]
    parent_span_id: Vec<u8>,
    #[prost(string, tag = 5)]
    name: String,
    #[prost(int32, tag = 6)]
    kind: i32,
    #[prost(fixed64, tag = 7)]
    start_unix_ns: u64,
    #[prost(fixed64, tag = 8)]
    end_unix_ns: u64,
    #[prost(message, repeated, tag = 9)]
    attributes: Vec<Attribute>,
    #[prost(message, optional, tag = 15)]
    status: Option<SpanStatus>,
}

#[derive(Message)]
struct SpanStatus {
    #[prost(string, tag = 2)]
    message: String,
    #[prost(int32, tag = 3)]
    code: i32,
}

#[derive(Clone, Message)]
struct Attribute {
    #[prost(string, tag = 1)]
    key: String,
    #[prost(message, required, tag = 2)]
    value: AnyValue,
}

#[derive(Clone, Message)]
struct AnyValue {
    #[prost(oneof = "Value", tags = "1, 2, 3")]
    value: Option<Value>,
}

#[derive(Clone, Oneof)]
enum Value {
    #[prost(string, tag = 1)]
    Text(String),
    #[prost(bool, tag = 2)]
    Flag(bool),
    #[prost(uint64, tag = 3)]
    Number(u64),
}

#[derive(Message)]
struct Response {
    #[prost(message, optional, tag = 1)]
    partial_success: Option<PartialSuccess>,
}

#[derive(Message)]
struct PartialSuccess {
    #[prost(uint64, tag = 1)]
    rejected_spans: u64,
}

const KIND_INTERNAL: i32 = 1;
const KIND_SERVER: i32 = 2;
const STATUS_ERROR: i32 = 2;
