//! A proxy that makes a real node look malicious.
//!
//! The node itself is unmodified. The proxy refuses or answers the connections that the fault targets, and forwards all
//! others.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use replica_host::tls::{ALPN_FRONTEND, ALPN_MESH};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional, join};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

use crate::faults::misleading::Misleading;

/// How a node misbehaves.
pub enum Misbehaviour {
    /// It votes but withholds its block signatures: it refuses frontends, and nodes that fetch blocks as frontends do.
    Withholds,
    /// It gives wrong blocks to other nodes that fetch some.
    Misleads(Arc<Misleading>),
}

/// Listens at the node's address in the channel configuration.
pub struct FaultyProxy {
    lies: Arc<AtomicU64>,
    _task: AbortOnDropHandle<()>,
}

impl FaultyProxy {
    /// In front of the node that listens at `behind`.
    pub async fn put(at: u16, behind: u16, misbehaviour: Misbehaviour) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", at)).await.unwrap();
        let (lies, misbehaviour) = (Arc::<AtomicU64>::default(), Arc::new(misbehaviour));
        let count = Arc::clone(&lies);
        let opening = async move {
            while let Ok((connection, _)) = listener.accept().await {
                let (misbehaviour, count) = (Arc::clone(&misbehaviour), Arc::clone(&count));
                // An error ends only this connection.
                tokio::spawn(async move { drop(let_in(connection, behind, &misbehaviour, &count).await) });
            }
        };
        Self { lies, _task: AbortOnDropHandle::new(tokio::spawn(opening)) }
    }

    /// How many connections were refused or given a wrong answer.
    pub fn lies(&self) -> u64 {
        self.lies.load(Ordering::Relaxed)
    }
}

/// Routes by ALPN, which the first TLS record carries unencrypted.
async fn let_in(
    mut visitor: TcpStream,
    behind: u16,
    misbehaviour: &Misbehaviour,
    lies: &Arc<AtomicU64>,
) -> anyhow::Result<()> {
    let mut record = vec![0; 5];
    visitor.read_exact(&mut record).await?;
    let length = usize::from(u16::from_be_bytes([record[3], record[4]]));
    record.resize(5 + length, 0);
    visitor.read_exact(&mut record[5..]).await?;
    let speaks = |protocol: &[u8]| record.windows(protocol.len()).any(|bytes| bytes == protocol);
    match misbehaviour {
        Misbehaviour::Withholds if speaks(ALPN_FRONTEND) => {
            lies.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        }
        Misbehaviour::Misleads(misleading) if !speaks(ALPN_MESH) => {
            visitor.set_nodelay(true)?;
            let (reading, writing) = visitor.into_split();
            let whole = join(std::io::Cursor::new(record).chain(reading), writing);
            return Arc::clone(misleading).receive(whole, behind, lies).await;
        }
        _ => {}
    }
    let mut node = TcpStream::connect(("127.0.0.1", behind)).await?;
    node.write_all(&record).await?;
    copy_bidirectional(&mut visitor, &mut node).await?;
    Ok(())
}
