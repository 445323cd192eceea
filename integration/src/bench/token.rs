//! `bench token`: what the latency of a hardware token costs the signing of blocks.
//!
//! The threads, the pool and the bound on blocks in flight are a node's. Only the device is replaced, by a key in
//! memory that answers late. So the figures hold for a token that serves all its sessions at once.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fabric_channel::Certificate;
use frontend_shim::identity::signing::{SigningIdentity, SigningKey};
use frontend_shim::identity::token::{Cause, Device, Secret, TokenKey};
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use orderer_node::execution::signer::{BLOCKS_SIGNING_MAX, BlockSigner, SignatureStyle};

use super::args::TokenArgs;
use super::console::{columns, number, print};

/// Prints a line for a key in a file and one for each latency.
pub(super) async fn run(args: &TokenArgs) -> anyhow::Result<bool> {
    let duration = Duration::from_secs(args.seconds);
    let mut lines = vec![["key", "one block, ms", "blocks/s"].map(str::to_owned)];
    for latency_ms in std::iter::once(None).chain(args.latency_ms.iter().copied().map(Some)) {
        let signer = signer(latency_ms.map(Duration::from_millis))?;
        let alone = blocks_per_s(&signer, 1, duration).await?;
        let together = blocks_per_s(&signer, BLOCKS_SIGNING_MAX, duration).await?;
        let name = latency_ms.map_or_else(|| "file".to_owned(), |latency| format!("token of {latency} ms"));
        lines.push([name, format!("{:.2}", 1000.0 / alone), number(together)]);
    }
    print(columns(&lines))?;
    Ok(true)
}

/// A key that sleeps before it signs.
struct Delayed(SigningKey, Duration);

impl Device for Delayed {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Cause> {
        std::thread::sleep(self.1);
        Ok(self.0.sign(message))
    }

    fn secret(&self, label: &[u8]) -> Result<Secret, Cause> {
        self.0.secret(label).map_err(|error| error.cause)
    }

    fn store_secret(&self, _: &[u8], _: [u8; 32]) -> Result<(), Cause> {
        Err(Cause::Failed("its secrets are those of its key".to_owned()))
    }
}

fn signer(latency: Option<Duration>) -> anyhow::Result<BlockSigner> {
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = Certificate::from_der(rcgen::CertificateParams::default().self_signed(&pair)?.der())?;
    let mut key = SigningKey::from_pem(pair.serialize_pem().as_bytes())?;
    if let Some(latency) = latency {
        key = SigningKey::in_token(TokenKey::over("delayed", Delayed(key, latency))?, certificate.spki_der(), None);
    }
    Ok(BlockSigner::new(Arc::new(SigningIdentity::new("OrdererMSP", certificate, Arc::new(key)))))
}

/// Signs with so many blocks in flight, and takes the results in order as a node does.
async fn blocks_per_s(signer: &BlockSigner, in_flight: usize, duration: Duration) -> anyhow::Result<f64> {
    let pool = signer.start_pool(std::thread::available_parallelism().map_or(1, NonZeroUsize::get))?;
    let sign = async |signer: BlockSigner| {
        let signed = pool.run(move || signer.sign(SignatureStyle::Identifier(1), &[7; 44], &[7; 74])).await;
        anyhow::Ok(signed.context("a signing thread has panicked")??)
    };
    let since = Instant::now();
    let jobs = stream::repeat(signer.clone()).take_while(|_| future::ready(since.elapsed() < duration));
    let signed = jobs.map(sign).buffered(in_flight).try_fold(0_u32, |count, _| future::ok(count + 1)).await?;
    Ok(f64::from(signed) / since.elapsed().as_secs_f64())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::{Condvar, Mutex};

    use super::*;

    #[tokio::test]
    async fn one_processor_has_many_blocks_in_flight_with_a_token() {
        const BLOCKS: usize = 16;
        let signer = signer(Some(Duration::from_millis(1))).unwrap();
        let pool = signer.start_pool(1).unwrap();
        let meeting = Arc::new((Mutex::new(0_usize), Condvar::new()));
        let deadline = Instant::now() + Duration::from_secs(60);
        let jobs = (0..BLOCKS).map(|_| {
            let (signer, meeting) = (signer.clone(), Arc::clone(&meeting));
            pool.run(move || {
                signer.sign(SignatureStyle::Identifier(1), &[7; 44], &[7; 74]).unwrap();
                let (count, changed) = &*meeting;
                *count.lock().unwrap() += 1;
                changed.notify_all();
                let left = deadline.saturating_duration_since(Instant::now());
                let (met, _) = changed.wait_timeout_while(count.lock().unwrap(), left, |met| *met < BLOCKS).unwrap();
                *met
            })
        });
        assert_eq!(future::join_all(jobs).await, [Some(BLOCKS); BLOCKS]);
    }

    #[tokio::test]
    #[ignore = "long tier: idle-machine"]
    async fn the_pool_hides_the_latency_of_a_token() {
        // So long that a busy machine adds little.
        let signer = signer(Some(Duration::from_millis(200))).unwrap();
        let rate = blocks_per_s(&signer, BLOCKS_SIGNING_MAX, Duration::from_millis(100)).await.unwrap();
        assert!(rate > 8.0 * 5.0, "{rate} blocks/s, where one thread makes 5");
    }
}
