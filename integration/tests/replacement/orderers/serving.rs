//! Takes the nodes at their word: one that says that it serves the test channel must deliver an envelope.

use frontend_shim::process::status::StatusReport;
use integration::client::serving::{assert_all, check};
use integration::process::tail;
use orderer_node::client::Endpoint;

use super::Orderers;
use crate::admin::try_get;

impl Orderers {
    /// At every node that runs and does not lie. The envelopes are added to the chain.
    pub fn assert_serving_is_true(&self) {
        let ids = self.processes.keys().filter(|id| !self.proxies.contains_key(id) && self.stock.is_none());
        let nodes: Vec<_> = ids.map(|&id| (self.operations(id), self.address(id))).collect();
        let (authorities, user) = (self.authorities(), &self.user);
        let at = async |(operations, address): &(u16, String)| {
            let status =
                async || serde_json::from_str::<StatusReport>(&try_get(*operations, "/status.json").await?.text()).ok();
            check(status, &Endpoint::tls(address, &authorities, None)?, user).await
        };
        assert_all(|| nodes.iter().map(&at).collect());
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
        self.assert_serving_is_true();
    }
}
