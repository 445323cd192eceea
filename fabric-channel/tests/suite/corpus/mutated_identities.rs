//! Mutated membership data gets the same verdict as from Fabric's own code.
//! The cases are MSPs, identities, principals and policies.

use aws_lc_rs::digest::{SHA256, digest};
use fabric_channel::{Identity, Msps, MspsError, Policy, PolicyTree, Principal, SignaturePolicy, SignedData};
use fabric_proto::common::ConfigGroup;
use fabric_proto::go;
use fabric_proto::msp::MspPrincipal;
use serde_json::Value;

use super::identities::version;
use super::mutations::{REFUSED, bytes, elements, explain, text};
use super::tally::{Outcome, Tally};

pub fn check(cases: &[Value], tally: &mut Tally) {
    for case in cases {
        let id = format!("{}/{} {}", text(case, "family"), text(case, "name"), case["kinds"]);
        tally.case(&id, || check_case(case));
    }
}

pub fn check_case(case: &Value) -> Result<Outcome, String> {
    let kinds = case["kinds"].to_string();
    let verdict = text(case, "setup");
    let msps = match set_up(case) {
        Ok(msps) if verdict == "ok" => msps,
        Ok(_) => return Err(format!("set up, though Fabric says: {}", text(case, "why"))),
        Err(_) if verdict != "ok" => return Ok(Outcome::Passed),
        Err(error) => return explain(format!("{REFUSED}: {error}"), &kinds),
    };
    let principals: Vec<Vec<u8>> =
        elements(case, "principals").map(|it| hex::decode(it.as_str().unwrap()).unwrap()).collect();
    let identities = elements(case, "ids").enumerate().filter_map(|(number, identity)| {
        check_identity(identity, &principals, &msps).err().map(|error| format!("identity {number}: {error}"))
    });
    let policies = elements(case, "policies").enumerate().filter_map(|(number, policy)| {
        check_policy(policy, &msps).err().map(|error| format!("policy {number}: {error}"))
    });
    identities.chain(policies).try_fold(Outcome::Passed, |_, difference| explain(difference, &kinds))
}

fn set_up(case: &Value) -> Result<Msps, String> {
    let mut msps = Msps::new(version(text(case, "version"))?);
    for definition in elements(case, "msps") {
        let definition = hex::decode(definition.as_str().unwrap()).map_err(|error| error.to_string())?;
        msps.add_encoded(&definition.into()).map_err(|error: MspsError| error.to_string())?;
    }
    Ok(msps)
}

fn check_identity(case: &Value, principals: &[Vec<u8>], msps: &Msps) -> Result<(), String> {
    let (verdict, why) = (text(case, "verdict"), text(case, "why"));
    let identity = match msps.deserialise(&bytes(case, "id")) {
        Ok(identity) => identity,
        Err(_) if matches!(verdict, "unreadable" | "panic") => return Ok(()),
        Err(error) => return Err(format!("{REFUSED}: {error}, though {verdict}")),
    };
    if verdict == "unreadable" {
        return Err(format!("read, though Fabric says: {why}"));
    }
    let has_chain_in_fabric = elements(case, "units").next().is_some();
    match identity.validity() {
        Ok(()) if verdict != "valid" => return Err(format!("valid, though Fabric says: {why}")),
        Err(error) if verdict == "valid" || has_chain_in_fabric && identity.units().is_empty() => {
            return Err(format!("{REFUSED}: {error}"));
        }
        _ => {}
    }
    for (what, holds) in [
        (
            "identifier",
            format!("{}:{}", identity.msp_id(), hex::encode(identity.key().identifier())) == text(case, "identifier"),
        ),
        ("serialised form", hex::encode(digest(&SHA256, &identity.serialise())) == text(case, "serialised_sha256")),
        (
            "organizational units",
            units(&identity) == elements(case, "units").map(|unit| unit.as_str().unwrap()).collect::<Vec<_>>(),
        ),
        ("expiry", case["expires"].as_i64().is_none_or(|expires| expires == identity.certificate().not_after_unix_s())),
    ] {
        if !holds {
            return Err(format!("another {what}"));
        }
    }
    for (position, (principal, expected)) in principals.iter().zip(text(case, "satisfies").chars()).enumerate() {
        let satisfied = go::decode::<MspPrincipal>(&principal[..])
            .map(|it| Principal::compile(&it, msps).is_satisfied_by(&identity));
        let found = satisfied.map_or('-', |is_satisfied| if is_satisfied { '1' } else { '0' });
        if found != expected {
            let how = if expected == '1' { REFUSED } else { "differs" };
            return Err(format!("{how}: {found} instead of {expected} for principal {position}"));
        }
    }
    for signature in elements(case, "sigs") {
        if identity.verify(&bytes(signature, "data"), &bytes(signature, "sig")).is_ok() != (signature["ok"] == true) {
            return Err(format!("another verdict about a signature: {signature}"));
        }
    }
    Ok(())
}

fn units(identity: &Identity) -> Vec<String> {
    identity.units().iter().map(|unit| format!("{}:{}", unit.name(), hex::encode(unit.certifiers()))).collect()
}

fn check_policy(case: &Value, msps: &Msps) -> Result<(), String> {
    let signed: Vec<[Vec<u8>; 3]> =
        elements(case, "signed").map(|it| [bytes(it, "data"), bytes(it, "id"), bytes(it, "sig")]).collect();
    let signed: Vec<SignedData<'_>> =
        signed.iter().map(|[data, identity, signature]| SignedData { data, identity, signature }).collect();
    let signers = msps.distinct_signers(&signed);
    let satisfied = if case["group"].is_null() {
        SignaturePolicy::from_bytes(&bytes(case, "policy"), msps)
            .map(|policy| policy.is_satisfied_by(&signers))
            .map_err(|error| error.to_string())
    } else {
        let group = go::decode::<ConfigGroup>(&bytes(case, "group")[..]).map_err(|error| error.to_string());
        let tree = group.and_then(|group| PolicyTree::compile(&group, msps).map_err(|error| error.to_string()));
        let is_satisfied = |policy: &Policy| policy.is_satisfied_by(&signers);
        tree.map(|tree| tree.policy(text(case, "path")).is_some_and(|policy| is_satisfied(policy)))
    };
    let found = match &satisfied {
        Ok(true) => "yes",
        Ok(false) => "no",
        Err(_) => "refused",
    };
    let expected = text(case, "verdict");
    // What makes Fabric's programs panic is refused here, or satisfied by nobody.
    if found == expected || expected == "panic" && found != "yes" {
        return Ok(());
    }
    let how = if found == "refused" || expected == "yes" { REFUSED } else { "differs" };
    Err(format!("{how}: {satisfied:?} instead of {expected}: {}", text(case, "why")))
}
