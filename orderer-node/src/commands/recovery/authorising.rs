//! Signs the config update of a recovery as an administrator. Any operator could have replaced the update's file, so it
//! is compared with the update that this node would draft.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use channel_life::{guard, incarnation};
use fabric_channel::ChannelConfig;
use fabric_channel::authoring::SignedUpdate;
use fabric_proto::common::SignatureHeader;
use frontend_shim::identity::signing::SigningIdentity;
use prost::Message as _;

use super::chain::Chain;
use super::proposing::{nonce, outcome};
use super::stopped_node::StoppedNode;

impl StoppedNode {
    /// Adds the administrator's signature to the config update in the operators' shared folder, unless it is there
    /// already.
    pub(super) fn authorise(
        &self,
        chain: &Chain,
        config: &ChannelConfig,
        admin: &SigningIdentity,
    ) -> anyhow::Result<()> {
        let Some(bytes) = chain.exchange.update()? else { return Ok(()) };
        let mut update = SignedUpdate::read(&bytes)?;
        let mut headers = update
            .content()
            .signatures
            .iter()
            .filter_map(|it| SignatureHeader::decode(it.signature_header.clone()).ok());
        if headers.any(|header| header.creator == admin.serialised()) {
            return Ok(());
        }
        guard::check_administrator(config, admin.serialised()).map_err(|why| {
            anyhow!("its signature would not count: {why}: correct --admin-msp-dir or --admin-msp-id")
        })?;
        self.check_drafted(config, &bytes, SystemTime::now())?;
        let header =
            SignatureHeader { creator: admin.serialised().clone(), nonce: nonce()?.to_vec().into() }.encode_to_vec();
        let signature = admin.key().try_sign(&update.preimage(&header))?;
        update.add_signature(header.into(), signature.into())?;
        chain.exchange.write_update(&update.to_unsigned_envelope())?;
        chain.say(format!("the administrator of {} has signed the update", admin.msp_id()));
        Ok(())
    }

    fn check_drafted(&self, config: &ChannelConfig, update: &Bytes, now: SystemTime) -> anyhow::Result<()> {
        let named = outcome(config, update)?.orderer_capabilities().incarnation().context("it names no incarnation")?;
        // The incarnation must be a recent timestamp. An old one may lead into a dead group, and a huge one would leave
        // no higher number for later.
        let recent = incarnation::unused(config, now - AGE_MAX)..=incarnation::unused(config, now + CLOCKS_APART_MAX);
        ensure!(recent.contains(&Some(named)), "its incarnation {named} is not the time of the last 30 days");
        let content = |update: &Bytes| anyhow::Ok(SignedUpdate::read(update)?.content().config_update.clone());
        ensure!(
            content(update)? == content(&self.update(config, named)?)?,
            "it changes more than the incarnation; if it is meant to remove a consenter, add the same --without here"
        );
        Ok(())
    }
}

const AGE_MAX: Duration = Duration::from_secs(30 * 86_400);
const CLOCKS_APART_MAX: Duration = Duration::from_secs(86_400);
