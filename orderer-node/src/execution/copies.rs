//! Recognises envelopes that arrive both in a frontend's request and directly from a client, so that this node verifies
//! each only once.

use blockcutter::Rules;
use blockcutter::command::{self, Command};
use bytes::Bytes;
use frontend_client::dispatch::EnvelopeDigest;
use frontend_shim::channels::known::Known;

use crate::execution::joined::JoinedChannels;

/// Finds the envelopes of a request body that need not be verified again. Returns one entry for each ordinary envelope:
/// its digest, if this process has already verified it under the configuration that the body names. `restored` holds
/// the digests that the caller already has, in the same order.
pub(crate) fn find(
    body: &Bytes,
    restored: &[Option<EnvelopeDigest>],
    rules: &Rules,
    channels: &JoinedChannels,
) -> Vec<Option<EnvelopeDigest>> {
    let mut admitted = Vec::new();
    for command in command::decode(body.clone()).unwrap_or_default() {
        let Command::Envelopes { channel, sequence, envelopes } = command else { continue };
        let here = channels.get(&channel).zip(rules.in_force(&channel, sequence));
        for envelope in envelopes {
            let find =
                || here.as_ref().and_then(|(joined, config)| joined.served.known().find(&envelope)?.under(config));
            admitted.push(restored.get(admitted.len()).copied().flatten().or_else(find));
        }
    }
    admitted
}

/// Caches the envelopes of a request body that this node has just verified, so that copies from clients need no
/// verification. Envelopes with an entry in `admitted` were known before. The caller must read `rules` after the
/// validation, because validation skips envelopes that name an earlier configuration.
pub(crate) fn remember(
    body: &Bytes,
    commands: &[Command],
    digests: &[EnvelopeDigest],
    admitted: &[Option<EnvelopeDigest>],
    rules: &Rules,
    channels: &JoinedChannels,
) {
    let (mut found, mut verified, mut served) = (digests.iter().zip(admitted), Vec::new(), None);
    for command in commands {
        let Command::Envelopes { channel, sequence, envelopes } = command else { continue };
        let config = rules.in_force(channel, *sequence);
        for (envelope, (digest, admitted)) in envelopes.iter().zip(found.by_ref()) {
            let config = config.filter(|_| admitted.is_none());
            verified.extend(config.map(|config| Known::new(envelope.clone(), *digest, config)));
        }
        served = served.or_else(|| channels.get(channel));
    }
    if let Some(joined) = served {
        joined.served.known().keep(verified, body.len());
    }
}
