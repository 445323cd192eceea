//! A frontend gets blocks only while it proves an enrolment identity that Deliver would serve.

use std::sync::Mutex;
use std::time::SystemTime;

use block_store::tentative_blocks::TentativeBlock;
use fabric_proto::common::BlockHeader;
use frontend_shim::admission::authentication::{Authentication, Clock, Timing};
use mod_smart::Regency;

use super::*;

/// A node with blocks 1 and 2, under a configuration whose `Readers` does not admit everybody.
async fn guarded(world: &World, timing: Timing) -> (Node, Arc<Ledger>) {
    let ledger = world.ledger();
    world.grow(&ledger, 3, 0);
    let host = SessionHost { timing, ..Arc::into_inner(world.host(1, &ledger)).unwrap() };
    let node = Node::start_as(world, Arc::new(host)).await;
    node.configure(world.revoking(1, &[]).0);
    (node, ledger)
}

/// A session that has received blocks 1 and 2.
async fn following(node: &Node, caller: &TlsIdentity, enrolment: &SigningIdentity) -> Connection {
    let mut session = node.greet_as(caller, enrolment).await.welcomed().await;
    session.subscribe(&channel()).await;
    assert_eq!(session.pushed_numbers(2).await, [1, 2]);
    session
}

/// A block that is signed and not decided.
fn tentative(number: u64) -> TentativeBlock {
    let hash = Bytes::from_static(&[1; 32]);
    let header = BlockHeader { number, previous_hash: hash.clone(), data_hash: hash };
    TentativeBlock {
        regency: Regency(0),
        header_hash: header.hash(),
        header,
        data: entry(number, 10),
        metadata_value: Bytes::new(),
        signature: Default::default(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_without_a_proof_gets_no_block_even_with_the_tls_key_of_a_consenter() {
    let world = World::new();
    let (node, _ledger) = guarded(&world, Timing::default()).await;
    let (user, consenter) = (world.tls_of(0), &world.tls[0]);
    for (caller, bodies) in [(&user, Bodies::Pushed), (&user, Bodies::SharedLedger), (consenter, Bodies::Pushed)] {
        let reason = node.greet_unproven(caller, bodies).await.refusal().await;
        assert!(
            reason.contains("upgrade the frontend, and give it a local MSP") && !reason.contains("ch1"),
            "{reason}"
        );
    }
    let (numbers, refusal) = node.reading(&user).await.read(1).await;
    assert!(numbers.is_empty() && refusal.is_some(), "{numbers:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identity_that_is_foreign_or_outside_readers_is_refused() {
    let world = World::new();
    let (node, _ledger) = guarded(&world, Timing::default()).await;
    let (reader, foreign) = (world.enrol(0, "client"), world.enrol(1, "orderer"));
    let impostor = SigningIdentity::new(reader.msp_id(), foreign.certificate().clone(), Arc::clone(foreign.key()));
    let without_the_key =
        SigningIdentity::new(reader.msp_id(), reader.certificate().clone(), Arc::clone(foreign.key()));
    for enrolment in [&foreign, &impostor, &without_the_key, &world.enrol(0, "peer")] {
        for caller in [&world.tls_of(0), &world.tls[0]] {
            let reason = node.greet_as(caller, enrolment).await.refusal().await;
            assert!(reason.contains("satisfies Readers") && !reason.contains("ch1"), "{reason}");
        }
    }
    following(&node, &world.tls_of(0), &reader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proof_is_worthless_on_another_connection_even_with_the_same_tls_key() {
    let world = World::new();
    let (node, _ledger) = guarded(&world, Timing::default()).await;
    let caller = world.tls_of(0);
    let genuine = node.session(&caller).await;
    let replayed = proven(hello(&node.host, &caller, &FrontendKey::generate().unwrap()), &node.reader, genuine.binding);
    let reason = node.dial(&caller, |_| replayed).await.refusal().await;
    assert!(reason.contains("may not read"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_ends_an_open_session_before_its_own_block() {
    let world = World::new();
    let (node, ledger) = guarded(&world, Timing::default()).await;
    let revoked = world.enrol(0, "orderer");
    let mut stays = following(&node, &world.tls_of(0), &node.reader).await;
    let leaving = [following(&node, &world.tls_of(0), &revoked).await, following(&node, &world.tls[0], &revoked).await];

    // A config block is in the ledger a moment before its configuration is in force.
    world.append(&ledger, 3, vec![world.revoking(2, &[&revoked]).1]);
    for mut session in leaving {
        let reason = session.refusal().await;
        assert!(reason.contains("may not read"), "{reason}");
    }
    assert_eq!(stays.pushed().await.number, 3);
    node.greet_as(&world.tls_of(0), &revoked).await.refusal().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expiry_ends_an_open_session_unless_expiry_is_not_checked() {
    for no_expiration_checks in [false, true] {
        let (world, now) = (World::new(), Arc::new(Mutex::new(SystemTime::now())));
        let (read, authentication) = (Arc::clone(&now), Authentication { no_expiration_checks, ..Default::default() });
        let (node, ledger) =
            guarded(&world, Timing { authentication, clock: Clock::new(move || *read.lock().unwrap()) }).await;
        let mut session = following(&node, &world.tls_of(0), &node.reader).await;

        let end = Duration::from_secs(node.reader.certificate().not_after_unix_s().unsigned_abs());
        *now.lock().unwrap() = SystemTime::UNIX_EPOCH + end + Duration::from_secs(1);
        world.grow(&ledger, 4, 0);
        if no_expiration_checks {
            assert_eq!(session.pushed().await.number, 3);
        } else {
            assert!(session.refusal().await.contains("expired"));
            assert!(node.greet(&world.tls_of(0)).await.refusal().await.contains("expired"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_of_one_channel_gets_no_decided_or_tentative_block_of_another() {
    let world = World::new();
    let (node, _ledger) = guarded(&world, Timing::default()).await;
    let (open, _) = world.changed(1, |profile| profile.channel_id = ChannelId::new("open").unwrap());
    let (open_id, open_ledger) = (open.channel_id().clone(), world.ledger());
    world.grow(&open_ledger, 2, 0);
    node.host.channels.insert(open_id.clone(), world.joined(1, &open_ledger, open));
    node.host.channels.get(&channel()).unwrap().served.tentative().put(tentative(3));

    let mut outsider = node.greet_as(&world.tls_of(0), &world.enrol(0, "peer")).await;
    let first = outsider.receive().await;
    assert_matches!(first, ToFrontend::Welcome(it) if it.channels.iter().map(|it| &it.channel).eq([&open_id]));
    let mut reader = node.session(&world.tls_of(0)).await;
    outsider.subscribe(&channel()).await;
    for number in [2, 3] {
        outsider.fetch(number).await;
        reader.fetch(number).await;
        assert!(reader.pushed().await.body.is_some());
    }
    outsider.subscribe(&open_id).await;
    assert_eq!(outsider.pushed().await.channel, open_id);
    outsider.is_quiet().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consenter_outside_readers_gets_signatures_and_fetches_what_it_lacks() {
    let world = World::new();
    let (node, ledger) = guarded(&world, Timing::default()).await;
    node.configure(world.revoking(2, &[&world.enrolment_of(0)]).0);
    node.greet_as(&world.tls[0], &world.enrolment_of(0)).await.refusal().await;

    let mut session = node.members_session(&world.tls[0]).await;
    session.subscribe(&channel()).await;
    world.grow(&ledger, 5, 0);
    for number in 1..=5 {
        if number == 5 {
            node.host.channels.get(&channel()).unwrap().served.tentative().put(tentative(5));
        }
        let push = session.pushed().await;
        assert_eq!((push.number, push.body), (number, None));
    }
    session.fetch(2).await;
    session.fetch(5).await;
    session.is_quiet().await;
    assert_eq!(node.reading(&world.tls[0]).await.read(1).await, (vec![1, 2, 3, 4], None));
}
