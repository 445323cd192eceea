//! The standard variables `OTEL_*`: what was written, and what it means.
//!
//! The libraries of OpenTelemetry can read most of them, but they ignore an unusable value without a word, do not
//! decode the attributes, and lack the three variables for TLS.
//!
//! The section below becomes a part of docs/reference/settings.md.
//!
//! # Traces
//!
//! These variables are read at the start, and the files have no keys for them. Each `OTEL_EXPORTER_OTLP_X` can also be
//! given as `OTEL_EXPORTER_OTLP_TRACES_X`, which takes precedence.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `OTEL_EXPORTER_OTLP_ENDPOINT` | none: no traces | The collector's URL. Over HTTP, `/v1/traces` is appended, except to the variable for traces alone. |
//! | `OTEL_EXPORTER_OTLP_PROTOCOL` | `http/protobuf` | The other choice is `grpc`. |
//! | `OTEL_EXPORTER_OTLP_HEADERS` | none | `name=value,...` for each request, with percent-encoded values. |
//! | `OTEL_EXPORTER_OTLP_CERTIFICATE` | `SSL_CERT_FILE`, or the system's bundle | A PEM file with the authorities of an `https` collector, or with its own certificate. |
//! | `OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE`, `OTEL_EXPORTER_OTLP_CLIENT_KEY` | none | PEM files for mutual TLS. |
//! | `OTEL_EXPORTER_OTLP_INSECURE` | `false` | `true` turns TLS off for a `grpc` endpoint that is written as `host:port`. |
//! | `OTEL_EXPORTER_OTLP_TIMEOUT` | `10000` | Milliseconds for one export, with its retries. |
//! | `OTEL_TRACES_SAMPLER` | `parentbased_always_on` | `always_on`, `always_off` or `traceidratio`. With the prefix `parentbased_`, the flag in a client's `traceparent` decides instead. |
//! | `OTEL_TRACES_SAMPLER_ARG` | `1` | The ratio, from 0 to 1. |
//! | `OTEL_SERVICE_NAME` | `fabric-orderer` | The attribute `service.name`. |
//! | `OTEL_RESOURCE_ATTRIBUTES` | `host.name`, `process.executable.name`, `service.version` | `key=value,...` to add or replace attributes. |
//! | `OTEL_SDK_DISABLED`, `OTEL_TRACES_EXPORTER` | `false`, `otlp` | `true` or `none` turns traces off. |
//!
//! With an unusable value the process starts without traces, and logs `traces are off` with the variable. Other variables
//! are ignored, including those for compression and proxies.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Uri};
use opentelemetry::KeyValue;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::Sampler;
use percent_encoding::percent_decode_str;
use replica_host::tls::identity::{TlsIdentity, load_certificates};
use replica_host::tls::{self, ServerTrust};
use rustls::ClientConfig;

use super::collector::Collector;
use super::transport::Protocol;
use super::trust;

/// The variables `OTEL_*` of a process. Without an endpoint among them, there are no traces.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TraceSettings(BTreeMap<String, String>);

pub(super) struct Resolved {
    pub(super) collector: Collector,
    pub(super) sampler: Sampler,
    /// The attributes that describe this process.
    pub(super) resource: Resource,
}

/// An environment variable that is set, with its value.
#[derive(Clone, Copy)]
struct Variable<'a> {
    name: &'a str,
    value: &'a str,
}

impl TraceSettings {
    /// Picks the settings from these environment variables. An empty variable counts as unset.
    pub fn from_variables<'a>(variables: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let ours = variables
            .into_iter()
            .filter(|(name, value)| (name.starts_with("OTEL_") || *name == SYSTEM_BUNDLE) && !value.trim().is_empty());
        Self(ours.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect())
    }

    /// Turns the `OTEL_*` variables into the collector, the sampler and the process's attributes. `None` if no traces
    /// are wanted. An error names the variable, and quotes no value that may be a secret.
    pub(super) fn resolve(&self) -> Result<Option<Resolved>, String> {
        let is_disabled = self.variable("OTEL_SDK_DISABLED").is_some_and(|it| it.is("true"));
        let Some(endpoint) = self.of_exporter("ENDPOINT").filter(|_| !is_disabled) else { return Ok(None) };
        match self.variable("OTEL_TRACES_EXPORTER") {
            Some(exporter) if exporter.is("none") => return Ok(None),
            Some(list) if !list.value.split(',').any(|it| it.trim().eq_ignore_ascii_case("otlp")) => {
                return Err(list.must_be("otlp or none"));
            }
            _ => {}
        }
        Ok(Some(Resolved {
            collector: self.collector(endpoint)?,
            sampler: self.sampler()?,
            resource: self.resource()?,
        }))
    }

    fn collector(&self, endpoint: Variable<'_>) -> Result<Collector, String> {
        let protocol = match self.of_exporter("PROTOCOL") {
            Some(it) if it.is("grpc") => Protocol::Grpc,
            Some(it) if !it.is("http/protobuf") => return Err(it.must_be("http/protobuf or grpc")),
            _ => Protocol::Http,
        };
        let wrong = || format!("{} must be a URL such as http://collector:4318, without a password", endpoint.name);
        let written: Uri = endpoint.value.parse().map_err(|_| wrong())?;
        let authority = written.authority().filter(|it| !it.host().is_empty() && !it.as_str().contains('@'));
        let authority = authority.ok_or_else(wrong)?;
        let is_secure = match (written.scheme_str(), protocol) {
            (Some("http"), _) => false,
            (Some("https"), _) => true,
            (None, Protocol::Grpc) => !self.of_exporter("INSECURE").is_some_and(|it| it.is("true")),
            _ => return Err(wrong()),
        };
        let (scheme, usual_port) = if is_secure { ("https", 443) } else { ("http", 80) };
        let port = if authority.as_str() == authority.host() { Some(usual_port) } else { authority.port_u16() };
        let query = written.query().map(|query| format!("?{query}")).unwrap_or_default();
        let path = match protocol {
            Protocol::Grpc => GRPC_PATH.to_owned(),
            Protocol::Http if endpoint.name.contains("TRACES") => format!("{}{query}", written.path()),
            Protocol::Http => format!("{}/v1/traces{query}", written.path().trim_end_matches('/')),
        };
        let timeout_ms = self.of_exporter("TIMEOUT").map_or(Ok(TIMEOUT_MS), |it| {
            it.value.parse::<u32>().ok().filter(|ms| *ms > 0).ok_or_else(|| it.must_be("milliseconds, at least 1"))
        })?;
        Ok(Collector {
            address: format!("{}:{}", authority.host(), port.ok_or_else(wrong)?),
            url: format!("{scheme}://{authority}{path}").parse().map_err(|_| wrong())?,
            protocol,
            tls: is_secure.then(|| self.tls(protocol)).transpose()?,
            headers: self.of_exporter("HEADERS").map(headers).transpose()?.unwrap_or_default(),
            timeout: Duration::from_millis(timeout_ms.into()),
        })
    }

    fn tls(&self, protocol: Protocol) -> Result<Arc<ClientConfig>, String> {
        let (name, file) = match self.of_exporter("CERTIFICATE").or_else(|| self.variable(SYSTEM_BUNDLE)) {
            Some(Variable { name, value }) => (name, Some(value)),
            None => {
                ("OTEL_EXPORTER_OTLP_CERTIFICATE", SYSTEM_AUTHORITIES.into_iter().find(|it| Path::new(it).exists()))
            }
        };
        let file = file.ok_or_else(|| format!("{name} must name the collector's authority: this system lists none"))?;
        let authorities = load_certificates(Path::new(file)).map_err(|error| format!("{name}: {error}"))?;
        let identity = match (self.of_exporter("CLIENT_CERTIFICATE"), self.of_exporter("CLIENT_KEY")) {
            (Some(certificate), Some(key)) => Some(
                TlsIdentity::load(Path::new(certificate.value), Path::new(key.value))
                    .map_err(|error| format!("{} and {}: {error}", certificate.name, key.name))?,
            ),
            (Some(one), None) | (None, Some(one)) => {
                return Err(format!("{} is set, but a client needs both CLIENT_CERTIFICATE and CLIENT_KEY", one.name));
            }
            (None, None) => None,
        };
        let alpn: &[u8] = if protocol == Protocol::Grpc { tls::ALPN_GRPC } else { b"http/1.1" };
        let mut config = tls::client_config(identity.as_ref(), alpn, ServerTrust::Authorities(authorities.clone()))
            .map_err(|error| format!("{name}: {error}"))?;
        trust::accept_listed(Arc::make_mut(&mut config), authorities).map_err(|error| format!("{name}: {error}"))?;
        Ok(config)
    }

    fn sampler(&self) -> Result<Sampler, String> {
        let Some(sampler) = self.variable("OTEL_TRACES_SAMPLER") else {
            return Ok(Sampler::ParentBased(Box::new(Sampler::AlwaysOn)));
        };
        let name = sampler.value.to_ascii_lowercase();
        let root_name = name.strip_prefix("parentbased_");
        let root = match (root_name.unwrap_or(&name), self.variable("OTEL_TRACES_SAMPLER_ARG")) {
            ("always_on", _) | ("traceidratio", None) => Sampler::AlwaysOn,
            ("always_off", _) => Sampler::AlwaysOff,
            ("traceidratio", Some(it)) => {
                let ratio = it.value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
                Sampler::TraceIdRatioBased(ratio.ok_or_else(|| it.must_be("a number from 0 to 1"))?)
            }
            _ => return Err(sampler.must_be("always_on, always_off or traceidratio, with or without parentbased_")),
        };
        Ok(if root_name.is_some() { Sampler::ParentBased(Box::new(root)) } else { root })
    }

    fn resource(&self) -> Result<Resource, String> {
        let host =
            nix::sys::utsname::uname().map(|it| it.nodename().to_string_lossy().into_owned()).unwrap_or_default();
        let written = self.variable("OTEL_RESOURCE_ATTRIBUTES").map(pairs).transpose()?.unwrap_or_default();
        // Add the defaults first and the operator's attributes last, because a later attribute replaces an earlier one
        // of the same name.
        let resource = Resource::builder_empty()
            .with_service_name(SERVICE_NAME)
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attribute(KeyValue::new("host.name", host))
            .with_attribute(KeyValue::new("process.executable.name", program()))
            .with_attributes(written.into_iter().map(|(key, value)| KeyValue::new(key, value)))
            .with_attributes(
                self.variable("OTEL_SERVICE_NAME").map(|it| KeyValue::new("service.name", it.value.to_owned())),
            );
        Ok(resource.build())
    }

    /// The variable `OTEL_EXPORTER_OTLP_TRACES_{suffix}`, or else `OTEL_EXPORTER_OTLP_{suffix}`.
    fn of_exporter(&self, suffix: &str) -> Option<Variable<'_>> {
        ["TRACES_", ""].into_iter().find_map(|signal| self.variable(&format!("OTEL_EXPORTER_OTLP_{signal}{suffix}")))
    }

    fn variable(&self, name: &str) -> Option<Variable<'_>> {
        self.0.get_key_value(name).map(|(name, value)| Variable { name, value })
    }
}

/// Prints only the names of the variables: a value may be a secret.
impl fmt::Debug for TraceSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Variable<'_> {
    fn is(self, word: &str) -> bool {
        self.value.eq_ignore_ascii_case(word)
    }

    fn must_be(self, what: &str) -> String {
        format!("{} is {:?}, and must be {what}", self.name, self.value)
    }
}

fn program() -> String {
    let path = std::env::current_exe().unwrap_or_default();
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn headers(variable: Variable<'_>) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (at, (name, value)) in pairs(variable)?.into_iter().enumerate() {
        let header = HeaderName::try_from(name).ok().zip(HeaderValue::from_bytes(value.as_bytes()).ok());
        let added = header.and_then(|(name, value)| headers.try_append(name, value).ok());
        added.ok_or_else(|| format!("{}: entry {} is no valid header", variable.name, at + 1))?;
    }
    Ok(headers)
}

/// Reads `key=value,key=value`, whose values are percent-encoded.
fn pairs(Variable { name, value }: Variable<'_>) -> Result<Vec<(String, String)>, String> {
    let pair = |entry: &str| {
        let (key, value) = entry.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
        Some((key.trim().to_owned(), percent_decode_str(value.trim()).decode_utf8().ok()?.into_owned()))
    };
    let entries = value.split(',').filter(|entry| !entry.trim().is_empty()).enumerate();
    entries
        .map(|(at, entry)| pair(entry).ok_or_else(|| format!("{name}: entry {} must be key=value", at + 1)))
        .collect()
}

const GRPC_PATH: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
const SERVICE_NAME: &str = "fabric-orderer";
const TIMEOUT_MS: u32 = 10_000;
/// The variable by which OpenSSL and Go replace the system's authorities.
const SYSTEM_BUNDLE: &str = "SSL_CERT_FILE";
/// The files in which the system lists the public certificate authorities: first that of Debian and Alpine, then that
/// of Red Hat.
const SYSTEM_AUTHORITIES: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];
