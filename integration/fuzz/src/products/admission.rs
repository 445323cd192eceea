//! What a frontend does with a configuration update: admission, and the audit log's examination.

use std::time::{Duration, UNIX_EPOCH};

use fabric_channel::ChannelConfig;
use fabric_proto::Envelope;
use frontend_shim::admission::authentication::Moment;
use frontend_shim::admission::config_update::wrap_update;
use frontend_shim::audit::{SignatureScope, Update};

use crate::targets::update::{ADMINISTRATORS, NOW_UNIX_S};

pub fn admit(config: &ChannelConfig, envelope: &Envelope) -> Result<&'static str, String> {
    let moment = Moment::at(UNIX_EPOCH + Duration::from_secs(NOW_UNIX_S.unsigned_abs()));
    let wrapped = wrap_update(config, envelope, &ADMINISTRATORS[2], moment);
    drop(Update::examine(Some(config), envelope, SignatureScope::Full));
    wrapped.map(|_| "an update").map_err(|refusal| refusal.info)
}
