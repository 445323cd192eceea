//! `channel update consenter`: updates of the ordering nodes.

use std::path::Path;

use anyhow::Context as _;
use bytes::Bytes;
use fabric_channel::authoring::edit::{
    ConsenterEdit, ConsenterSelector, EditError, NewConsenter, add_consenter, endpoints, remove_consenter,
    replace_consenter, set_endpoints,
};
use fabric_channel::config_tree::ConfigTree;

use super::address::address;
use super::draft::write_draft;
use crate::arguments::{ConsenterAddArgs, ConsenterCommand, ConsenterName, ConsenterRemoveArgs, ConsenterReplaceArgs};
use crate::failure::usage;
use crate::files;
use crate::report::display::Report;

pub(super) fn run(command: ConsenterCommand, report: &mut Report) -> anyhow::Result<()> {
    match command {
        ConsenterCommand::Add(arguments) => add(&arguments, report),
        ConsenterCommand::Remove(arguments) => remove(&arguments, report),
        ConsenterCommand::Replace(arguments) => replace(&arguments, report),
    }
}

fn add(arguments: &ConsenterAddArgs, report: &mut Report) -> anyhow::Result<()> {
    let (host, port) = address("--address", &arguments.address)?;
    let consenter = NewConsenter {
        id: arguments.id,
        host,
        port,
        msp_id: arguments.msp_id.clone(),
        identity_pem: read_optional("--identity", arguments.identity.as_deref())?,
        client_tls_cert_pem: files::read_certificate(&arguments.client_tls).context("--client-tls")?,
        server_tls_cert_pem: files::read_certificate(&arguments.server_tls).context("--server-tls")?,
    };
    let endpoint = arguments.endpoint.as_deref().map(new_endpoint).transpose()?;
    write_draft(&arguments.draft, report, |tree| {
        add_consenter(tree, &consenter)?;
        let Some((organization, address)) = endpoint else {
            return Ok(());
        };
        let mut addresses = endpoints(tree, &organization)?;
        if addresses.contains(&address) {
            return Err(EditError::Exists(format!("the endpoint {address} of {organization}")).into());
        }
        addresses.push(address);
        Ok(set_endpoints(tree, &organization, &addresses)?)
    })
}

fn remove(arguments: &ConsenterRemoveArgs, report: &mut Report) -> anyhow::Result<()> {
    let which = selector(&arguments.name);
    let endpoint = arguments.endpoint.as_deref().map(endpoint).transpose()?;
    write_draft(&arguments.draft, report, |tree| {
        remove_consenter(tree, &which)?;
        match endpoint {
            Some((organization, address)) => remove_endpoint(tree, &organization, &address),
            None => Ok(()),
        }
    })
}

fn remove_endpoint(tree: &mut ConfigTree, organization: &str, address: &str) -> anyhow::Result<()> {
    let mut addresses = endpoints(tree, organization)?;
    let count = addresses.len();
    addresses.retain(|found| found != address);
    if addresses.len() == count {
        return Err(EditError::Missing(format!("the endpoint {address} of {organization}")).into());
    }
    Ok(set_endpoints(tree, organization, &addresses)?)
}

fn replace(arguments: &ConsenterReplaceArgs, report: &mut Report) -> anyhow::Result<()> {
    let moved = arguments.address.as_deref().map(|text| address("--address", text)).transpose()?;
    let (host, port) = moved.unzip();
    let edit = ConsenterEdit {
        host,
        port,
        msp_id: arguments.msp_id.clone(),
        identity_pem: read_optional("--identity", arguments.identity.as_deref())?,
        client_tls_cert_pem: read_optional("--client-tls", arguments.client_tls.as_deref())?,
        server_tls_cert_pem: read_optional("--server-tls", arguments.server_tls.as_deref())?,
    };
    let which = selector(&arguments.name);
    write_draft(&arguments.draft, report, |tree| Ok(replace_consenter(tree, &which, &edit)?))
}

fn selector(name: &ConsenterName) -> ConsenterSelector {
    match (name.id, &name.at) {
        (Some(id), _) => ConsenterSelector::Id(id),
        (None, at) => ConsenterSelector::Address(at.clone().unwrap_or_default()),
    }
}

fn read_optional(flag: &'static str, path: Option<&Path>) -> anyhow::Result<Option<Bytes>> {
    path.map(files::read_certificate).transpose().context(flag)
}

fn new_endpoint(text: &str) -> anyhow::Result<(String, String)> {
    let (organization, at) = endpoint(text)?;
    let (host, port) = address("--endpoint", &at)?;
    Ok((organization, format!("{host}:{port}")))
}

/// Splits `ORG=host:port`. The address is not validated, so that a malformed endpoint can be removed.
fn endpoint(text: &str) -> anyhow::Result<(String, String)> {
    let wrong = || usage(format!("--endpoint {text:?}: ORG=host:port is expected"));
    let (organization, at) = text.split_once('=').ok_or_else(wrong)?;
    Ok((organization.to_owned(), at.to_owned()))
}
