//! Turns a finished trace into the spans of OpenTelemetry.
//!
//! `docs/monitoring.md#traces` lists the spans and their attributes.
//!
//! Each stage begins where the one before it ends, and has length 0 if its event came earlier, as when the envelope's
//! block existed before a duplicate arrived. A refused envelope ends in its stage with an error. A configuration update
//! has `Broadcast.ProcessConfigUpdateMsg` and `Broadcast.Configure`, and one from `osnadmin` is not traced. In a
//! refused envelope the attributes are what the client claims, unverified. The names `ProcessNormalMsg`, `WaitReady`
//! and `Order`, and `traceparent` in the call's metadata, follow a proposal for Fabric:
//! <https://github.com/hyperledger/fabric/pull/5535>. A trace context inside a signed transaction is ignored.

use std::time::Instant;

use fabric_proto::common::{self, HeaderType};
use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{IdGenerator as _, RandomIdGenerator, SpanData, SpanEvents, SpanLinks};

use super::trace::{Stage, Trace};

/// Converts a trace into spans: first that of the Broadcast call, and then one for each stage that the envelope has
/// reached.
pub(super) fn of(trace: &Trace) -> Vec<SpanData> {
    let wall_time = |at: Instant| trace.arrived_at + at.duration_since(trace.arrived);
    let state = trace.parent.as_ref().and_then(|it| it.state.as_deref()?.parse().ok()).unwrap_or(TraceState::NONE);
    let new_context = || {
        let id = RandomIdGenerator::default().new_span_id();
        SpanContext::new(trace.id, id, TraceFlags::SAMPLED, false, state.clone())
    };
    let answered = trace.ends.get(Stage::Held as usize).copied().unwrap_or(trace.last_end());
    let refusal = trace.failure.filter(|_| trace.answer != Some(common::Status::Success));
    let mut call = SpanData {
        span_context: new_context(),
        parent_span_id: trace.parent.as_ref().map_or(SpanId::INVALID, |parent| parent.span_id.into()),
        parent_span_is_remote: trace.parent.is_some(),
        span_kind: SpanKind::Server,
        name: CALL_NAME.into(),
        start_time: trace.arrived_at,
        end_time: wall_time(answered),
        attributes: attributes(trace),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: refusal.map_or(Status::Unset, Status::error),
        instrumentation_scope: InstrumentationScope::builder("frontend-shim")
            .with_version(env!("CARGO_PKG_VERSION"))
            .build(),
    };

    let is_update = trace.subject.get().is_some_and(|subject| subject.header_type == Some(HeaderType::ConfigUpdate));
    let (mut spans, mut start) = (Vec::new(), trace.arrived);
    for (stage, end) in Stage::ALL.into_iter().zip(&trace.ends) {
        let failure = trace.failure.filter(|_| stage as usize + 1 == trace.ends.len());
        spans.push(SpanData {
            span_context: new_context(),
            parent_span_id: call.span_context.span_id(),
            parent_span_is_remote: false,
            span_kind: SpanKind::Internal,
            name: if is_update { name_for_update(stage) } else { name(stage) }.into(),
            start_time: wall_time(start),
            end_time: wall_time(*end),
            status: failure.map_or(Status::Unset, Status::error),
            ..call.clone()
        });
        start = *end;
    }
    call.attributes.extend(trace.answer.map(|status| KeyValue::new("fabric.response.status", status.as_str_name())));
    spans.insert(0, call);
    spans
}

/// The attributes that all spans of a trace have.
fn attributes(trace: &Trace) -> Vec<KeyValue> {
    let mut attributes = Vec::new();
    if let Some(subject) = trace.subject.get() {
        attributes.push(KeyValue::new("fabric.channel_id", subject.channel.to_string()));
        attributes.push(KeyValue::new("fabric.tx_id", subject.tx_id.to_string()));
        attributes.extend(subject.header_type.map(|it| KeyValue::new("fabric.tx_type", it.as_str_name())));
    }
    attributes.extend(trace.block.map(|number| KeyValue::new("fabric.block.number", number.cast_signed())));
    attributes.extend(trace.is_duplicate.then(|| KeyValue::new("ordering.duplicate", true)));
    attributes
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

pub(super) const CALL_NAME: &str = "Broadcast.ProcessMessage";
