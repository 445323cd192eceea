//! The organizational units in `config.yaml` of an MSP folder.
//!
//! An unknown key is an error that names its line, where Fabric would ignore it and leave a role undefined.

use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use bytes::Bytes;
use fabric_proto::msp::{FabricNodeOUs, FabricOuIdentifier};
use replica_host::files::yaml::{Content, Entry, Node};
use replica_host::files::{value, yaml};

use crate::files;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Units {
    pub(super) organizational_unit_identifiers: Vec<FabricOuIdentifier>,
    /// The node OUs. `None` unless they are enabled.
    pub(super) node_ous: Option<FabricNodeOUs>,
}

/// Reads `config.yaml` of an MSP folder. Without that file there are no units.
pub(super) fn read(folder: &Path) -> anyhow::Result<Units> {
    let path = folder.join("config.yaml");
    if !path.exists() {
        return Ok(Units::default());
    }
    let text = replica_host::files::read_text(&path)?;
    parse(&text, |certificate| files::read_certificate(&folder.join(certificate)))
        .with_context(|| path.display().to_string())
}

fn parse(text: &str, read_certificate: impl Fn(&str) -> anyhow::Result<Bytes>) -> anyhow::Result<Units> {
    let mut units = Units::default();
    for entry in entries(&yaml::read(text)?)? {
        match (entry.key.as_str(), &entry.value.content) {
            ("NodeOUs", _) => units.node_ous = node_ous(&entry.value, &read_certificate)?,
            ("OrganizationalUnitIdentifiers", Content::Nothing) => {}
            ("OrganizationalUnitIdentifiers", Content::List(items)) => {
                let read = items.iter().map(|item| unit(item, &read_certificate));
                units.organizational_unit_identifiers = read.collect::<Result<_, _>>()?;
            }
            ("OrganizationalUnitIdentifiers", _) => bail!("line {}: a list is expected", entry.line),
            _ => return Err(unknown(entry)),
        }
    }
    Ok(units)
}

fn node_ous(node: &Node, read_certificate: &ReadCertificate<'_>) -> anyhow::Result<Option<FabricNodeOUs>> {
    let mut roles = FabricNodeOUs::default();
    for entry in entries(node)? {
        let role = match entry.key.as_str() {
            "Enable" => {
                let wrong = |why| anyhow!("line {}: Enable {why}", entry.line);
                roles.enable = value::boolean(text(&entry.value)?).map_err(wrong)?;
                continue;
            }
            "ClientOUIdentifier" => &mut roles.client_ou_identifier,
            "PeerOUIdentifier" => &mut roles.peer_ou_identifier,
            "AdminOUIdentifier" => &mut roles.admin_ou_identifier,
            "OrdererOUIdentifier" => &mut roles.orderer_ou_identifier,
            _ => return Err(unknown(entry)),
        };
        // Leave out a node role whose OU has no name, as Fabric does.
        *role = Some(unit(&entry.value, read_certificate)?).filter(|it| !it.organizational_unit_identifier.is_empty());
    }
    Ok(roles.enable.then_some(roles))
}

fn unit(node: &Node, read_certificate: &ReadCertificate<'_>) -> anyhow::Result<FabricOuIdentifier> {
    let mut unit = FabricOuIdentifier::default();
    for entry in entries(node)? {
        match (entry.key.as_str(), text(&entry.value)?) {
            ("Certificate", "") => {}
            ("Certificate", file) => {
                unit.certificate =
                    read_certificate(file).with_context(|| format!("line {}: Certificate", entry.line))?;
            }
            ("OrganizationalUnitIdentifier", name) => name.clone_into(&mut unit.organizational_unit_identifier),
            _ => return Err(unknown(entry)),
        }
    }
    Ok(unit)
}

type ReadCertificate<'a> = dyn Fn(&str) -> anyhow::Result<Bytes> + 'a;

fn entries(node: &Node) -> anyhow::Result<&[Entry]> {
    match &node.content {
        Content::Nothing => Ok(&[]),
        Content::Section(entries) => Ok(entries),
        Content::Text(_) | Content::List(_) => bail!("line {}: `Key: value` is expected", node.line),
    }
}

fn text(node: &Node) -> anyhow::Result<&str> {
    match &node.content {
        Content::Nothing => Ok(""),
        Content::Text(text) => Ok(text),
        Content::Section(_) | Content::List(_) => bail!("line {}: one value is expected", node.line),
    }
}

fn unknown(entry: &Entry) -> anyhow::Error {
    anyhow!("line {}: the key {} is not known", entry.line, entry.key)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn units(text: &str) -> anyhow::Result<Units> {
        parse(text, |name| Ok(Bytes::copy_from_slice(name.as_bytes())))
    }

    #[test]
    fn node_units_and_plain_units_are_read() {
        let text = "# roles\nNodeOUs:\n  Enable: true # on\n  ClientOUIdentifier:\n    Certificate: \"cacerts/a.pem\"\n    \
                    OrganizationalUnitIdentifier: client\n  AdminOUIdentifier:\n    OrganizationalUnitIdentifier: 'boss'\n\
                    OrganizationalUnitIdentifiers:\n- Certificate: b.pem\n  OrganizationalUnitIdentifier: one\n\
                    - Certificate: c.pem\n  OrganizationalUnitIdentifier: two\n";
        let units = units(text).unwrap();
        let node_ous = units.node_ous.unwrap();
        assert_eq!(&node_ous.client_ou_identifier.unwrap().certificate[..], b"cacerts/a.pem");
        assert_eq!(node_ous.admin_ou_identifier.unwrap().organizational_unit_identifier, "boss");
        assert_eq!(node_ous.peer_ou_identifier, None);
        let names: Vec<_> =
            units.organizational_unit_identifiers.iter().map(|unit| &unit.organizational_unit_identifier[..]).collect();
        assert_eq!(names, ["one", "two"]);
        assert_eq!(&units.organizational_unit_identifiers[1].certificate[..], b"c.pem");
    }

    #[test]
    fn every_style_of_yaml_is_read() {
        let plain = units("NodeOUs:\n  Enable: true\n  PeerOUIdentifier:\n    OrganizationalUnitIdentifier: peer\n");
        let flow =
            "NodeOUs: {Enable: yes, PeerOUIdentifier: {OrganizationalUnitIdentifier: peer}, AdminOUIdentifier: }";
        assert_eq!(units(flow).unwrap(), plain.unwrap());
    }

    #[test]
    fn units_that_are_off_are_absent() {
        assert_eq!(units("NodeOUs:\n  Enable: false\n").unwrap(), Units::default());
        assert_eq!(units("").unwrap(), Units::default());
    }

    #[test]
    fn other_content_is_an_error_with_its_line() {
        for (text, line) in [
            ("NodeOUs:\n  Enabled: true\n", "line 2"),
            ("\nnothing\n", "line 2"),
            ("- a: b\n", "line 1"),
            ("NodeOUs:\n  Enable: sure\n", "line 2"),
        ] {
            let error = format!("{:#}", units(text).unwrap_err());
            assert!(error.contains(line), "{text}: {error}");
        }
    }
}
