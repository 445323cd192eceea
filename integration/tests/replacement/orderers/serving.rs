//! Takes the nodes at their word: one that says that it serves the test channel must deliver an envelope.

use std::ops::RangeInclusive;

use frontend_shim::status::StatusReport;
use integration::client::serving::{assert_all, check};
use integration::process::{assert_no_panic, tail};
use integration::site::wait_until;
use orderer_node::client::Endpoint;

use super::{Orderers, PLACES};
use crate::admin::{get, try_get};

#[tokio::test]
async fn a_node_that_says_that_it_serves_fails_the_check_where_it_cannot_be_reached() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    let mut page = String::new();
    let delivers = async || {
        page = get(orderers.operations(1), "/status.json").await.text();
        let report: StatusReport = serde_json::from_str(&page)?;
        check(async || Some(report.clone()), &orderers.endpoint(1), &orderers.user).await
    };
    wait_until("the check sees an envelope delivered", delivers).await.unwrap();

    let report: StatusReport = serde_json::from_str(&page).unwrap();
    let nowhere = Endpoint::unix(orderers.file("absent.sock").as_ref());
    // The check tries for a minute.
    tokio::time::pause();
    let error = check(async || Some(report.clone()), &nowhere, &orderers.user).await.unwrap_err();
    assert!(error.to_string().contains("delivers nothing"), "{error}");
}

impl Orderers {
    /// At every node that runs, does not lie, and is meant to let clients in. The envelopes are added to the chain.
    pub fn assert_serving_is_true(&self) {
        let ids = self.processes.keys().filter(|id| !self.proxies.contains_key(id) && self.stock.is_none());
        let ids = ids.filter(|id| !self.unreachable_nodes.contains(id));
        let nodes: Vec<_> = ids.map(|&id| (self.operations(id), self.address(id))).collect();
        let (authorities, user) = (self.authorities(), &self.user);
        let at = async |(operations, address): &(u16, String)| {
            let status =
                async || serde_json::from_str::<StatusReport>(&try_get(*operations, "/status.json").await?.text()).ok();
            check(status, &Endpoint::tls(address, &authorities, None)?, user).await
        };
        assert_all(|| nodes.iter().map(&at).collect());
    }

    /// From now on these nodes may say that they serve while their addresses let no ordinary client in: they have no
    /// frontend, listen elsewhere, require a certificate, or show one that clients refuse.
    pub fn expect_unreachable(&mut self, ids: RangeInclusive<u16>) {
        self.unreachable_nodes.extend(ids);
    }

    /// For a test that counts blocks, or needs a channel to which nobody sends: only its end is checked.
    pub fn keep_quiet_between_steps(&mut self) {
        self.is_checked_before_steps = false;
    }

    /// Checks the state that a step is about to end.
    pub(super) fn before_step(&self) {
        if self.is_checked_before_steps {
            self.assert_serving_is_true();
        }
    }
}

impl Drop for Orderers {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for id in self.processes.keys() {
                eprintln!("--- the end of what orderer {id} said:\n{}", tail(&self.said(*id), 30));
            }
        }
        (1..=PLACES).for_each(|id| assert_no_panic(&format!("orderer {id}"), &self.said(id)));
        self.assert_serving_is_true();
    }
}
