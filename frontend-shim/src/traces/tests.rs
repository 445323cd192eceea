//! Headers, settings, the table and its bounds. `integration/tests/processes/traces/` has the whole path.

use std::time::{Duration, Instant};

use fabric_proto::ChannelId;
use fabric_proto::common::Status;
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use opentelemetry_sdk::trace::Sampler;
use proptest::prelude::*;

use super::context::Parent;
use super::table::{BLOCK_WAIT_MAX, BLOCKS_MAX, ENVELOPES_MAX, READER_WAIT_MAX};
use super::trace::SPANS_MAX;
use super::tracer::TRACES_MAX;
use super::*;

const VALID: &str = "00-0123456789abcdef00000000000000ff-00000000000000aa-01";

#[test]
fn a_traceparent_is_read_strictly() {
    let parent = Parent::parse(VALID.as_bytes()).unwrap();
    assert_eq!((parent.trace_id, parent.span_id), ((0x0123_4567_89ab_cdef << 64) | 0xff, 0xaa));
    assert!(parent.is_sampled && !Parent::parse(VALID.replace("aa-01", "aa-02").as_bytes()).unwrap().is_sampled);
    assert_eq!(Parent::parse(format!("01{}-more", &VALID[2..]).as_bytes()), Some(parent));
    for invalid in [
        format!("{VALID}-more"),
        format!("01{}more", &VALID[2..]),
        format!("ff{}", &VALID[2..]),
        VALID.to_uppercase(),
        VALID.replace("aa", "00"),
        VALID.replace("0123456789abcdef00000000000000ff", &"0".repeat(32)),
        VALID.replace("-0123", "-+123"),
        VALID[..54].to_owned(),
    ] {
        assert_eq!(Parent::parse(invalid.as_bytes()), None, "{invalid}");
    }
}

proptest! {
    #[test]
    fn whatever_is_read_as_a_traceparent_says_what_was_read(
        value in "[0f][01f]-[0-9a-f]{32}-[0-9a-f]{16}-0[01](-?.{0,3})?",
        (at, byte) in (0..110_usize, any::<u8>()),
    ) {
        let mut value = value.into_bytes();
        if let Some(spoilt) = value.get_mut(at) {
            *spoilt = byte;
        }
        if let Some(parent) = Parent::parse(&value) {
            let ids = format!("-{:032x}-{:016x}-", parent.trace_id, parent.span_id);
            prop_assert_eq!(&value[2..53], ids.as_bytes());
            prop_assert_eq!(parent.is_sampled, b"13579bdf".contains(&value[54]));
        }
    }
}

#[test]
fn a_long_tracestate_and_a_second_traceparent_are_ignored() {
    let of = |headers: &[(&'static str, &str)]| {
        let header =
            |(name, value): &(&'static str, &str)| (name.parse().unwrap(), HeaderValue::from_str(value).unwrap());
        Parent::of(&headers.iter().map(header).collect())
    };
    let state =
        |second: &str| of(&[("traceparent", VALID), ("tracestate", "a=1"), ("tracestate", second)]).unwrap().state;
    assert_eq!((state("b=2"), state(&"b".repeat(509))), (Some("a=1,b=2".into()), None));
    assert_eq!(of(&[("traceparent", VALID), ("traceparent", VALID)]), None);
}

/// Names that begin with `_` are those of the exporter.
fn resolve(variables: &str) -> Result<Option<Resolved>, String> {
    let variables = format!(" {variables}").replace(" _", " OTEL_EXPORTER_OTLP_");
    TraceSettings::from_variables(variables.split(' ').filter_map(|it| it.split_once('='))).resolve()
}

#[test]
fn only_an_endpoint_turns_traces_on() {
    for off in [
        "",
        "_ENDPOINT= _PROTOCOL=nonsense OTEL_TRACES_EXPORTER=otlp _METRICS_ENDPOINT=http://a",
        "_ENDPOINT=http://a OTEL_SDK_DISABLED=TRUE",
        "_ENDPOINT=http://a OTEL_TRACES_EXPORTER=none",
    ] {
        assert!(resolve(off).unwrap().is_none(), "{off}");
    }
    for (variables, address, url) in [
        ("_ENDPOINT=http://a", "a:80", "http://a/v1/traces"),
        ("_ENDPOINT=http://[::1]:5/base/", "[::1]:5", "http://[::1]:5/base/v1/traces"),
        ("_ENDPOINT=http://a _TRACES_ENDPOINT=http://b:7/own?k=v", "b:7", "http://b:7/own?k=v"),
        ("_ENDPOINT=a:4317 _PROTOCOL=grpc _INSECURE=true", "a:4317", "http://a:4317/opentelemetry.proto.collector"),
    ] {
        let collector = resolve(variables).unwrap().unwrap().collector;
        assert!(collector.address == address && collector.url.to_string().starts_with(url), "{}", collector.url);
    }
    let named = "_ENDPOINT=http://a OTEL_RESOURCE_ATTRIBUTES=service.name=x,site=a%2Cb, OTEL_SERVICE_NAME=y";
    let resource = resolve(named).unwrap().unwrap().resource;
    assert_eq!(["service.name", "site"].map(|key| resource.get(&key.into()).unwrap().to_string()), ["y", "a,b"]);
}

#[test]
fn a_header_may_have_letters_beyond_ascii() {
    let collector = resolve("_ENDPOINT=http://a _HEADERS=tenant=Z%C3%BCrich").unwrap().unwrap().collector;
    assert_eq!(collector.headers["tenant"].as_bytes(), "Zürich".as_bytes());
}

#[test]
fn an_unusable_value_is_named_without_its_secret() {
    for (variables, why) in [
        ("_PROTOCOL=http/json", "PROTOCOL is \"http/json\", and must be http/protobuf or grpc"),
        ("_TRACES_ENDPOINT=a:4318", "TRACES_ENDPOINT must be a URL"),
        ("_ENDPOINT=http://a:99999", "ENDPOINT must be a URL"),
        ("_ENDPOINT=http://me:secret@a", "without a password"),
        ("_ENDPOINT=https://a _CERTIFICATE=/nowhere", "OTEL_EXPORTER_OTLP_CERTIFICATE: "),
        ("_HEADERS=a=b,secret", "HEADERS: entry 2 must be key=value"),
        ("_HEADERS=a=secret%0A", "HEADERS: entry 1 is no valid header"),
        ("_TIMEOUT=10s", "must be milliseconds"),
        ("OTEL_TRACES_EXPORTER=zipkin", "must be otlp or none"),
        ("OTEL_TRACES_SAMPLER=xray", "must be always_on"),
        ("OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=NaN", "from 0 to 1"),
    ] {
        let error = resolve(&format!("_ENDPOINT=http://a {variables}")).err().unwrap();
        assert!(error.contains(why) && !error.contains("secret"), "{error}");
    }
}

#[test]
fn only_a_parent_based_sampler_obeys_the_client() {
    let (low, high) = (u128::from(u64::MAX / 4 - 2), u128::from(u64::MAX));
    for (name, expected) in [
        ("always_on", [true, true, true, true]),
        ("always_off", [false, false, false, false]),
        ("traceidratio", [true, false, true, false]),
        ("parentbased_traceidratio", [true, false, false, true]),
        ("parentbased_always_off", [false, false, false, true]),
    ] {
        let variables = format!("_ENDPOINT=http://a OTEL_TRACES_SAMPLER={name} OTEL_TRACES_SAMPLER_ARG=0.25");
        let tracer = Tracer::new(resolve(&variables).unwrap().unwrap().sampler);
        let cases = [(low, None), (high, None), (low, Some(false)), (high, Some(true))];
        let sampled = cases.map(|(trace_id, flag)| {
            let parent = flag.map(|is_sampled| Parent { trace_id, span_id: 1, is_sampled, state: None }.context());
            tracer.samples(trace_id.into(), parent.as_ref())
        });
        assert_eq!(sampled, expected, "{name}");
    }
}

struct Process(Tracer, ChannelId);

impl Process {
    fn new() -> Self {
        Self(Tracer::new(Sampler::AlwaysOn), ChannelId::new("one").unwrap())
    }

    fn admit(&self, envelope: &[u8]) -> Option<Box<OpenTrace>> {
        let mut trace = self.0.of_call(&HeaderMap::new()).begin()?;
        trace.on_ready();
        trace.on_admitted(&self.1, envelope);
        Some(trace)
    }

    fn certify(&self, number: u64, envelope: &[u8]) {
        self.0.on_certified(&self.1, number, &[envelope], Instant::now());
    }

    /// The last stage, the block and whether it failed, of the traces that are finished `later`.
    fn finished(&self, later: Duration) -> Vec<(Stage, Option<u64>, bool)> {
        self.0.table().expire(Instant::now() + later);
        let traces = self.0.table().take_finished(usize::MAX);
        assert!(traces.iter().all(|trace| trace.ends.is_sorted()));
        traces.iter().map(|it| (Stage::ALL[it.ends.len() - 1], it.block, it.failure.is_some())).collect()
    }
}

#[test]
fn a_trace_finds_its_block_whichever_comes_first() {
    let process = Process::new();
    let [early, late, refused, cut_off] = [b"a"; 4].map(|envelope| process.admit(envelope).unwrap());
    let answer = |mut trace: Box<OpenTrace>, status| trace.on_answered(status);
    answer(early, Status::Success);
    answer(refused, Status::ServiceUnavailable);
    drop(cut_off);
    process.0.on_certified(&ChannelId::new("other").unwrap(), 3, &[b"a"], Instant::now());
    assert_eq!(process.finished(READER_WAIT_MAX), [(Stage::Held, None, true); 2]);
    process.certify(7, b"a");
    assert_eq!(process.finished(Duration::ZERO), []);
    process.0.on_block(&process.1, 7, Stage::Delivered);
    answer(late, Status::Success);
    assert_eq!(process.finished(Duration::ZERO), [(Stage::Delivered, Some(7), false); 2]);

    answer(process.admit(b"unread").unwrap(), Status::Success);
    process.certify(8, b"unread");
    assert_eq!(process.finished(READER_WAIT_MAX), [(Stage::Certified, Some(8), false)]);
}

#[test]
fn envelopes_that_are_never_ordered_take_bounded_quota_for_a_bounded_time() {
    let process = Process::new();
    let send = |number: usize| process.admit(&(number / 2).to_be_bytes()).map(|mut it| it.on_answered(Status::Success));
    assert_eq!((0..TRACES_MAX + 3).filter_map(send).count(), TRACES_MAX);
    assert_eq!(process.0.report().dropped, 3 * SPANS_MAX);
    assert_eq!(process.finished(BLOCK_WAIT_MAX), vec![(Stage::Decided, None, true); TRACES_MAX]);
    assert_eq!(process.0.0.quota.available_permits(), TRACES_MAX);
}

#[test]
fn old_blocks_and_envelopes_are_forgotten_and_their_traces_finished() {
    let process = Process::new();
    let send = || process.admit(b"a").unwrap().on_answered(Status::Success);
    send();
    process.certify(0, b"a");
    (1..=BLOCKS_MAX as u64).for_each(|number| process.0.on_block(&process.1, number, Stage::Decided));
    send();
    assert_eq!(process.finished(Duration::ZERO), [(Stage::Certified, Some(0), false), (Stage::Held, Some(0), false)]);
    let others: Vec<_> = (0..ENVELOPES_MAX).map(usize::to_be_bytes).collect();
    process.0.on_certified(&process.1, 1, &others, Instant::now());
    send();
    assert_eq!(process.finished(BLOCK_WAIT_MAX), [(Stage::Decided, None, true)]);
}
