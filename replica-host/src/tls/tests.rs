//! Handshakes over memory.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;
use std::{assert_matches, io};

use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use super::dialling::{Dialling, server_name};
use super::error::classify_io_error;
use super::identity::TlsIdentity;
use super::*;

struct Made {
    identity: TlsIdentity,
    authority: CertificateDer<'static>,
}

/// A leaf for localhost under an authority of its own.
fn made() -> Made {
    made_until(4000)
}

/// A leaf that is valid from the last day of 2019 until `year` begins.
fn made_until(year: i32) -> Made {
    let authority_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut authority = rcgen::CertificateParams::default();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let authority_certificate = authority.self_signed(&authority_key).unwrap();
    let issuer = rcgen::Issuer::new(authority, authority_key);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut leaf = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    leaf.extended_key_usages =
        vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth, rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    (leaf.not_before, leaf.not_after) = (rcgen::date_time_ymd(2019, 12, 31), rcgen::date_time_ymd(year, 1, 1));
    let leaf = leaf.signed_by(&key, &issuer).unwrap();
    let identity = TlsIdentity::from_pem(leaf.pem().as_bytes(), key.serialize_pem().as_bytes()).unwrap();
    Made { identity, authority: authority_certificate.der().clone() }
}

type Server = tokio_rustls::server::TlsStream<DuplexStream>;

/// Shakes hands over memory. The client reads a byte, because in TLS 1.3 it learns only then of a refusal.
async fn handshake(server: Arc<ServerConfig>, client: Arc<ClientConfig>) -> (Result<Server, TlsError>, io::Result<()>) {
    let (near, far) = tokio::io::duplex(1 << 16);
    let serving = tokio::spawn(async move {
        let mut stream = accept(far, server).await?;
        stream.write_all(b"!").await?;
        stream.flush().await?;
        Ok(stream)
    });
    let name = ServerName::try_from("localhost").unwrap();
    let dialled = async {
        let mut stream = tokio_rustls::TlsConnector::from(client).connect(name, near).await?;
        stream.read_exact(&mut [0]).await?;
        Ok(())
    };
    let dialled = dialled.await;
    (serving.await.unwrap(), dialled)
}

const ALL: [&[u8]; 3] = [ALPN_GRPC, ALPN_MESH, ALPN_FRONTEND];

#[tokio::test(start_paused = true)]
async fn a_pinned_server_is_taken_and_the_peers_key_is_known() {
    let (server, client) = (made(), made());
    let listening = server_config(&server.identity, &ALL, ClientAuth::Requested).unwrap();
    let trust = ServerTrust::Pinned(server.identity.spki().unwrap());
    for (alpn, protocol) in
        [(ALPN_GRPC, Protocol::Grpc), (ALPN_MESH, Protocol::Mesh), (ALPN_FRONTEND, Protocol::Frontend)]
    {
        let dialling = client_config(Some(&client.identity), alpn, trust.clone()).unwrap();
        let (accepted, dialled) = handshake(listening.clone(), dialling).await;
        dialled.unwrap();
        let accepted = accepted.unwrap();
        assert_eq!(protocol_of(accepted.get_ref().1), protocol);
        assert_eq!(peer_spki(accepted.get_ref().1).unwrap(), Some(client.identity.spki().unwrap()));
    }
}

#[tokio::test(start_paused = true)]
async fn another_key_than_the_pinned_one_is_refused_by_name() {
    let (server, other) = (made(), made());
    let listening = server_config(&server.identity, &ALL, ClientAuth::Requested).unwrap();
    let trust = ServerTrust::Pinned(other.identity.spki().unwrap());
    let (_, dialled) = handshake(listening, client_config(None, ALPN_MESH, trust).unwrap()).await;
    let error = classify_io_error(dialled.unwrap_err()).to_string();
    assert!(error.contains(&server.identity.spki().unwrap().to_string()), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_grpc_client_without_a_certificate_is_served() {
    let server = made();
    let listening = server_config(&server.identity, &ALL, ClientAuth::Requested).unwrap();
    let trust = ServerTrust::Authorities(vec![server.authority.clone()]);
    let (accepted, dialled) = handshake(listening, client_config(None, ALPN_GRPC, trust).unwrap()).await;
    dialled.unwrap();
    let accepted = accepted.unwrap();
    assert_eq!(protocol_of(accepted.get_ref().1), Protocol::Grpc);
    assert_eq!(peer_spki(accepted.get_ref().1).unwrap(), None, "what a private protocol refuses");
}

#[tokio::test(start_paused = true)]
async fn a_foreign_authority_and_an_unknown_protocol_are_refused() {
    let server = made();
    let listening = server_config(&server.identity, &[ALPN_GRPC], ClientAuth::Requested).unwrap();
    let foreign = ServerTrust::Authorities(vec![made().authority]);
    let (_, dialled) = handshake(listening.clone(), client_config(None, ALPN_GRPC, foreign).unwrap()).await;
    assert_matches!(classify_io_error(dialled.unwrap_err()), TlsError::Protocol(_));
    let trust = ServerTrust::Pinned(server.identity.spki().unwrap());
    let (accepted, _) = handshake(listening, client_config(None, ALPN_MESH, trust).unwrap()).await;
    assert!(accepted.is_err());
}

#[tokio::test(start_paused = true)]
async fn required_certificates_come_from_an_authority_or_a_pin() {
    let (server, chained, pinned, stranger) = (made(), made(), made(), made());
    let trusted = TrustedClients::new(&[chained.authority], vec![pinned.identity.spki().unwrap()]).unwrap();
    let listening = server_config(&server.identity, &ALL, ClientAuth::Required(Arc::new(trusted))).unwrap();
    let trust = ServerTrust::Pinned(server.identity.spki().unwrap());
    let is_served = async |identity: Option<&TlsIdentity>| {
        let dialling = client_config(identity, ALPN_GRPC, trust.clone()).unwrap();
        handshake(listening.clone(), dialling).await.0.is_ok()
    };
    assert!(is_served(Some(&chained.identity)).await);
    assert!(is_served(Some(&pinned.identity)).await);
    assert!(!is_served(Some(&stranger.identity)).await);
    assert!(!is_served(None).await);
}

/// Since expiry is ignored, `General.Cluster.TLSHandshakeTimeShift` has nothing to shift here.
#[tokio::test(start_paused = true)]
async fn a_node_is_known_by_its_key_after_its_certificate_has_ended() {
    let ended = made_until(2020);
    let listening = server_config(&ended.identity, &ALL, ClientAuth::Requested).unwrap();
    let trust = ServerTrust::Pinned(ended.identity.spki().unwrap());
    let dialling = client_config(Some(&ended.identity), ALPN_MESH, trust).unwrap();
    let (accepted, dialled) = handshake(listening, dialling).await;
    dialled.unwrap();
    assert_eq!(peer_spki(accepted.unwrap().get_ref().1).unwrap(), Some(ended.identity.spki().unwrap()));
}

#[tokio::test(start_paused = true)]
async fn a_client_whose_certificate_has_ended_is_served_if_the_time_is_shifted_far_enough_back() {
    const DAY: u64 = 24 * 60 * 60;
    let (server, ended, good) = (made(), made_until(2020), made());
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    // 2020 began 18,262 days after 1970.
    let ended_before = since - Duration::from_secs(18_262 * DAY);
    let trust = ServerTrust::Pinned(server.identity.spki().unwrap());
    let is_served = async |shift: Duration, client: &Made| {
        let trusted =
            TrustedClients::new(std::slice::from_ref(&client.authority), Vec::new()).unwrap().with_time_shift(shift);
        let listening = server_config(&server.identity, &ALL, ClientAuth::Required(Arc::new(trusted))).unwrap();
        let dialling = client_config(Some(&client.identity), ALPN_GRPC, trust.clone()).unwrap();
        handshake(listening, dialling).await.0.is_ok()
    };
    let enough = ended_before + Duration::from_secs(DAY / 2);
    assert!(!is_served(Duration::ZERO, &ended).await);
    assert!(!is_served(Duration::from_secs(DAY), &ended).await);
    assert!(is_served(enough, &ended).await);
    assert!(is_served(enough, &good).await, "what is good now stays so");
}

#[tokio::test(start_paused = true)]
async fn members_agree_on_a_post_quantum_key_exchange() {
    let server = made().identity;
    let dialling = client_config(None, ALPN_MESH, ServerTrust::Pinned(server.spki().unwrap())).unwrap();
    let (accepted, _) = handshake(server_config(&server, &ALL, ClientAuth::Requested).unwrap(), dialling).await;
    let agreed = accepted.unwrap().get_ref().1.negotiated_key_exchange_group().unwrap();
    assert_eq!(agreed.name(), rustls::NamedGroup::X25519MLKEM768);
}

#[test]
fn addresses_have_a_host_and_a_port() {
    for good in ["localhost:1", "127.0.0.1:7050", "[::1]:7050", "orderer.example.com:443", "orderer.1:7050"] {
        server_name(good).unwrap();
    }
    for bad in ["", "localhost", "localhost:", "localhost:70000", ":7050", "a b:1"] {
        assert_matches!(server_name(bad), Err(TlsError::Address(_)), "{bad}");
    }
}

#[tokio::test]
async fn an_address_that_leads_to_another_server_or_a_silent_one_hides_no_other() {
    let bind = || tokio::net::TcpListener::bind("127.0.0.1:0");
    let serve = |listener: tokio::net::TcpListener, identity: &TlsIdentity| {
        let (address, config) =
            (listener.local_addr().unwrap(), server_config(identity, &ALL, ClientAuth::Requested).unwrap());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                drop(accept(stream, Arc::clone(&config)).await);
            }
        });
        address
    };
    let (member, silent) = (made().identity, bind().await.unwrap());
    let right = serve(bind().await.unwrap(), &member);
    let stale = serve(bind().await.unwrap(), &made().identity);
    let dial_among = |addresses: Vec<std::net::SocketAddr>| {
        let config = client_config(None, ALPN_MESH, ServerTrust::Pinned(member.spki().unwrap())).unwrap();
        let deadline = tokio::time::Instant::now() + Duration::from_secs(100);
        let mut dialling = Dialling::new(ServerName::try_from("localhost").unwrap(), config);
        // The right handshake may take any time on a busy machine.
        if addresses.contains(&right) {
            dialling.silence_max = Duration::MAX;
        }
        dialling.first_among(addresses, deadline)
    };
    let stream = dial_among(vec![stale, silent.local_addr().unwrap(), right]).await.unwrap();
    assert_eq!(stream.get_ref().0.peer_addr().unwrap(), right);

    // A socket that is bound and does not listen refuses.
    let dead = tokio::net::TcpSocket::new_v4().unwrap();
    dead.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let error = dial_among(vec![dead.local_addr().unwrap(), stale]).await.unwrap_err();
    assert!(error.is_other_key(), "{error}");
    assert!(error.to_string().starts_with("invalid peer certificate: the server's key "), "{error}");
    let dialling = tokio::time::timeout(Duration::from_secs(60), dial_among(vec![stale, silent.local_addr().unwrap()]));
    assert!(dialling.await.expect("no time is left to ask for a delegate").unwrap_err().is_other_key());
}

#[tokio::test(start_paused = true)]
async fn a_member_that_no_configuration_names_passes_the_handshake_but_is_no_client() {
    #[derive(Debug)]
    struct Former(Spki);

    impl trusted_clients::MemberKeys for Former {
        fn has_member(&self, key: &Spki) -> bool {
            self.0 == *key
        }
    }

    let (server, client, former, stranger) = (made(), made(), made(), made());
    let trusted = TrustedClients::new(std::slice::from_ref(&client.authority), Vec::new()).unwrap();
    let trusted = Arc::new(trusted.admitting(Former(former.identity.spki().unwrap())));
    let serving = server_config(&server.identity, &ALL, ClientAuth::Required(Arc::clone(&trusted))).unwrap();
    for (caller, expected) in [(client, Some(true)), (former, Some(false)), (stranger, None)] {
        let pin = ServerTrust::Pinned(server.identity.spki().unwrap());
        let dialling = client_config(Some(&caller.identity), ALPN_MESH, pin).unwrap();
        let (accepted, _) = handshake(Arc::clone(&serving), dialling).await;
        let is_client = accepted.ok().map(|it| trusted.is_client(it.get_ref().1.peer_certificates().unwrap()));
        assert_eq!(is_client, expected);
    }
}
