//! Panics that are counted: a process of its own, for the hook is that of the whole process.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use frontend_shim::status;
use orderer_node::config::load_file;
use orderer_node::operations::FixedLogSpec;
use orderer_node::standalone::Standalone;
use replica_host::log::panics;
use serde_json::json;

const CONFIG: &str = "FileLedger: {Location: data}\nAdmin: {ListenAddress: '127.0.0.1:0'}\n\
                      BFT: {Listeners: [{Socket: clients.sock}], Sockets: {Status: status.sock}}\n\
                      General:\n  Cluster: {ClientCertificate: tls.crt, ClientPrivateKey: tls.key}\n";

const MSP: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../integration/tests/data/crypto/ordererOrganizations/orderer.example.com/orderers/o1.orderer.example.com/msp"
);

#[tokio::test]
async fn a_panic_of_any_task_is_counted_and_the_status_names_its_place_but_not_its_message() {
    let (dir, made) =
        (tempfile::tempdir().unwrap(), rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap());
    let (file, socket) = (dir.path().join("orderer.yaml"), dir.path().join("status.sock"));
    std::fs::write(dir.path().join("tls.crt"), made.cert.pem()).unwrap();
    std::fs::write(dir.path().join("tls.key"), made.signing_key.serialize_pem()).unwrap();
    std::fs::write(&file, format!("{CONFIG}  LocalMSPDir: '{MSP}'\n  LocalMSPID: OrdererMSP\n")).unwrap();
    let running = Standalone::start(load_file(&file).unwrap(), Arc::new(FixedLogSpec(String::new()))).await.unwrap();
    assert!(!status::fetch(&socket).await.unwrap().sections.contains_key("panics"), "a library sets no hook");

    panics::count();
    let before = status::fetch(&socket).await.unwrap();
    assert_eq!(before.sections["panics"], json!({ "count": 0, "first_place": null }));
    assert!(!serde_json::to_string(&before).unwrap().contains("has met a bug"));

    let (line, bug) = (line!(), |text: &str| assert!(text.is_empty(), "{text}"));
    tokio::spawn(async move { bug("words of a client") }).await.unwrap_err();
    let after = status::fetch(&socket).await.unwrap();
    let place = format!("{}:{line}", file!());
    assert_eq!(after.sections["panics"], json!({ "count": 1, "first_place": place }));
    let warnings = after.sections["warnings"].to_string();
    assert!(warnings.contains(&place) && warnings.contains("report it"), "{warnings}");
    assert!(!serde_json::to_string(&after).unwrap().contains("words of a client"));
    assert_eq!(after.complaints, before.complaints);
    running.stop().await;
}
