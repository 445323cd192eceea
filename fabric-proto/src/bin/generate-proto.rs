//! Compiles `proto/` into `generated/`: `cargo run -p fabric-proto --features generate`.
//!
//! The result is checked in, because the compiler of `.proto` files takes longer to build than most of our crates.
//!
//! Every bytes field becomes `bytes::Bytes`, so that decoding shares the received buffer, and every map becomes a
//! `BTreeMap`, so that encoding is equal on every replica. It also writes `shapes.rs`, a table of each field's wire
//! type, with which `go.rs` decodes as Go does.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "a generator writes files")]

use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use sha2::{Digest as _, Sha256};

const SOURCES: [&str; 9] = [
    "common.proto",
    "configtx.proto",
    "configuration.proto",
    "policies.proto",
    "msp.proto",
    "orderer.proto",
    "etcdraft.proto",
    "smartbft.proto",
    "protos.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (sources, out) = (root.join("proto"), root.join("generated"));
    let descriptors = protox::compile(SOURCES, [&sources])?;
    std::fs::write(out.join("shapes.rs"), shapes(&descriptors)?)?;
    prost_build::Config::new()
        .out_dir(&out)
        .bytes(["."])
        .btree_map(["."])
        .enable_type_names()
        .compile_fds(descriptors)?;
    // A test compares these digests with the `.proto` files, so that no change to them is left ungenerated.
    let mut digests = String::new();
    for name in SOURCES {
        Sha256::digest(std::fs::read(sources.join(name))?).iter().try_for_each(|byte| write!(digests, "{byte:02x}"))?;
        writeln!(digests, "  {name}")?;
    }
    std::fs::write(out.join("sources.sha256"), digests)?;
    Ok(())
}

/// The source code of the `SHAPES` table: each message with its fields, sorted by name.
fn shapes(descriptors: &FileDescriptorSet) -> Result<String, Box<dyn Error>> {
    let mut messages = Vec::new();
    for file in &descriptors.file {
        file.message_type.iter().for_each(|message| collect(file.package(), "", message, &mut messages));
    }
    messages.sort_by(|a, b| (a.package, &a.name).cmp(&(b.package, &b.name)));
    let find = |name: &str| messages.iter().position(|it| name == format!(".{}.{}", it.package, it.name));
    let mut table = format!("static SHAPES: [Shape; {}] = [\n", messages.len());
    for (at, Listed { package, name, message }) in messages.iter().enumerate() {
        let has_maps = has_maps(at, &messages, &find, &mut vec![false; messages.len()]);
        write!(table, "    Shape {{ package: {package:?}, name: {name:?}, has_maps: {has_maps}, fields: &[")?;
        for field in &message.field {
            write!(table, "({}, {}), ", field.number(), form(field, find)?)?;
        }
        table += "] },\n";
    }
    Ok(table + "];\n")
}

struct Listed<'a> {
    package: &'a str,
    name: String,
    message: &'a DescriptorProto,
}

fn collect<'a>(package: &'a str, outside: &str, message: &'a DescriptorProto, messages: &mut Vec<Listed<'a>>) {
    let name = format!("{outside}{}", message.name());
    message.nested_type.iter().for_each(|inner| collect(package, &format!("{name}."), inner, messages));
    messages.push(Listed { package, name, message });
}

fn has_maps(at: usize, messages: &[Listed<'_>], find: &impl Fn(&str) -> Option<usize>, seen: &mut [bool]) -> bool {
    let inner = messages[at].message.field.iter().filter_map(|field| find(field.type_name()));
    let inner: Vec<usize> = inner.collect();
    seen[at] = true;
    inner.into_iter().any(|inner| {
        let is_entry = messages[inner].message.options.as_ref().is_some_and(|options| options.map_entry());
        is_entry || !seen[inner] && has_maps(inner, messages, find, seen)
    })
}

fn form(field: &FieldDescriptorProto, find: impl Fn(&str) -> Option<usize>) -> Result<String, Box<dyn Error>> {
    // The numbers are protobuf's wire types: 0 is a varint, 1 has 64 bits, and 5 has 32 bits.
    let number = match field.r#type() {
        Type::Message => {
            let inner = find(field.type_name()).ok_or("a message that is not there")?;
            return Ok(format!("Form::Message({inner})"));
        }
        Type::String | Type::Bytes => return Ok("Form::Content".to_owned()),
        Type::Group => return Err("groups are not read".into()),
        Type::Double | Type::Fixed64 | Type::Sfixed64 => 1,
        Type::Float | Type::Fixed32 | Type::Sfixed32 => 5,
        _ => 0,
    };
    let form = if field.label() == Label::Repeated { "Numbers" } else { "Number" };
    Ok(format!("Form::{form}({number})"))
}
