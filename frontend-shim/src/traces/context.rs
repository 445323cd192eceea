//! Reads the client's span, which becomes the parent of our spans, from the headers `traceparent` and `tracestate` of
//! W3C Trace Context.
//!
//! The propagator of `opentelemetry_sdk` accepts ids of a wrong length, and does not bound `tracestate` tightly enough
//! for our memory quota, so it is not used.

use std::sync::Arc;

use hyper::HeaderMap;
use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, TraceContextExt as _, TraceFlags, TraceState};

/// The span of the client that a call belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Parent {
    pub(super) trace_id: u128,
    pub(super) span_id: u64,
    pub(super) is_sampled: bool,
    /// The header `tracestate`. It is parsed only for the export, because the parsed form is larger.
    pub(super) state: Option<Arc<str>>,
}

impl Parent {
    /// Reads the parent span from a call's metadata. `None` unless there is exactly one `traceparent`, and it is valid.
    pub(super) fn of(metadata: &HeaderMap) -> Option<Self> {
        let mut values = metadata.get_all("traceparent").iter();
        let (Some(value), None) = (values.next(), values.next()) else { return None };
        Some(Self { state: state(metadata), ..Self::parse(value.as_bytes())? })
    }

    /// This span as the context that OpenTelemetry's sampler reads. It leaves out `tracestate`, which samplers ignore.
    pub(super) fn context(&self) -> Context {
        let flags = TraceFlags::default().with_sampled(self.is_sampled);
        let span = SpanContext::new(self.trace_id.into(), self.span_id.into(), flags, true, TraceState::NONE);
        Context::new().with_remote_span_context(span)
    }

    /// Parses a `traceparent` header, which has the form `version-trace-span-flags`. A later version may append fields,
    /// which are not looked at.
    pub(super) fn parse(value: &[u8]) -> Option<Self> {
        let (known, rest) = value.split_at_checked(KNOWN_BYTES)?;
        let mut fields = known.split(|byte| *byte == b'-');
        let mut field = |digits: usize| fields.next().filter(|field| field.len() == digits).and_then(lower_hex);
        let (version, trace_id, span_id, flags) = (field(2)?, field(32)?, field(16)?, field(2)?);
        let ends_well = rest.first().is_none_or(|next| version > 0 && *next == b'-');
        let is_valid = ends_well && version != 0xff && trace_id != 0 && span_id != 0;
        is_valid.then_some(Self { trace_id, span_id: span_id as u64, is_sampled: flags & 1 == 1, state: None })
    }
}

fn lower_hex(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0, |number: u128, digit| {
        let value = char::from(*digit).to_digit(16).filter(|_| !digit.is_ascii_uppercase())?;
        Some((number << 4) | u128::from(value))
    })
}

/// All `tracestate` values as one list. `None` if the list is empty, too long, or not text.
fn state(metadata: &HeaderMap) -> Option<Arc<str>> {
    let mut list = String::new();
    for value in metadata.get_all("tracestate").iter().filter(|value| !value.is_empty()) {
        let separator = if list.is_empty() { "" } else { "," };
        if list.len() + separator.len() + value.len() > STATE_BYTES_MAX {
            return None;
        }
        list.extend([separator, value.to_str().ok()?]);
    }
    (!list.is_empty()).then(|| list.into())
}

const KNOWN_BYTES: usize = 55;
pub(super) const STATE_BYTES_MAX: usize = 512;
