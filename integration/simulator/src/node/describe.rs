//! The trace's short notation for messages.

use mod_smart::Message;
use mod_smart::synchronization::Claim;

/// A message in a few words, for the trace.
pub(crate) fn describe(message: &Message) -> String {
    match message {
        Message::Propose(propose) => {
            format!(
                "PROPOSE i{} e{} {} [{}]",
                propose.instance,
                propose.epoch,
                propose.digest(),
                propose.requests.len()
            )
        }
        Message::Vote(signed) => {
            let vote = signed.vote;
            format!("{} i{} e{} {}", format!("{:?}", vote.kind).to_uppercase(), vote.instance, vote.epoch, vote.digest)
        }
        Message::Status(status) => format!(
            "STATUS r{} wants {} delivered {}{}{}",
            status.regency,
            status.wants,
            status.delivered,
            if status.is_synced { "" } else { " unsynced" },
            if status.is_silent { " silent" } else { "" }
        ),
        Message::FetchBodies(digests) => format!("fetch bodies [{}]", digests.len()),
        Message::Bodies(bodies) => format!("bodies [{}]", bodies.len()),
        Message::Offer(requests) => format!("OFFER [{}]", requests.len()),
        Message::FetchDecisions(from) => format!("fetch decisions from {from}"),
        Message::Decisions(decisions) => {
            let span = decisions.first().zip(decisions.last());
            let span = span.map(|(a, b)| format!("{}..{}", a.proof.instance(), b.proof.instance()));
            format!("decisions {}", span.unwrap_or_default())
        }
        Message::Stop(regency) => format!("STOP r{regency}"),
        Message::StopData(signed) => {
            let data = &signed.data;
            let claims = data.claims.iter().map(|claim| match claim {
                Claim::Written(written) => format!(" written i{} e{}", written.instance(), written.epoch()),
                Claim::Decided(proof) => format!(" decided i{} e{}", proof.instance(), proof.epoch()),
            });
            format!("STOPDATA r{} delivered {}{}", data.regency, data.delivered.instance(), claims.collect::<String>())
        }
        Message::Sync(sync) => format!("SYNC r{} [{}]", sync.regency, sync.collects.len()),
        Message::FetchBatch(instance, digest) => format!("fetch batch i{instance} {digest}"),
        Message::Batch(instance, requests) => format!("batch i{instance} [{}]", requests.len()),
        Message::Checkpoint(signed) => format!("CHECKPOINT {} {}", signed.vote.instance, signed.vote.digest),
        Message::Stable(checkpoint, _) => format!("stable {}", checkpoint.instance()),
        Message::FetchChunk(instance, index) => format!("fetch chunk {instance}/{index}"),
        Message::Chunk(instance, index, bytes) => format!("chunk {instance}/{index} [{}]", bytes.len()),
        Message::Probe(nonce) => format!("PROBE {nonce:x}"),
        Message::ProbeReply(reply) => format!("probe reply delivered {}", reply.delivered.instance()),
    }
}
