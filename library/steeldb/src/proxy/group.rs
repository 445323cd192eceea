//! The proxy's view of the replica group, shared by all of its connections.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use prost::Message;
use replica_host::log::pace::LogPace;
use replicated_service::Client;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::claims::Claims;
use super::masters::{Masters, Records};
use super::order::Order;
use crate::limits::PART_BYTES;
use crate::protocol::{Reply, Request, RequestKind, Status, marked};

const SIGN_OF_LIFE_PAUSE: Duration = Duration::from_secs(1);

/// For this long after a value was taken from an SQL sequence, all transactions run at one replica. Different replicas
/// would hand out the same values, and their transactions would conflict.
const DRAWING_PAUSE: Duration = Duration::from_secs(60);

pub struct Group {
    pub order: Order,
    pub transaction_timeout: Duration,
    masters: Masters,
    records: Mutex<Records>,
    drawn_at: Mutex<Option<Instant>>,
    pub claims: Claims,
    /// Rate-limits the log lines about replicas that report trouble with their disks.
    pub disk_pace: LogPace,
    /// The cancellation flag of each connection, by the connection's secret key.
    cancellations: Mutex<HashMap<u64, watch::Sender<bool>>>,
}

impl Group {
    pub fn new(client: Client, time_limit: Duration, masters: Masters, transaction_timeout: Duration) -> Self {
        let (records, drawn_at, claims, cancellations) = Default::default();
        Self {
            order: Order::new(client, time_limit),
            transaction_timeout,
            masters,
            records,
            drawn_at,
            claims,
            disk_pace: LogPace::default(),
            cancellations,
        }
    }

    pub fn records(&self) -> MutexGuard<'_, Records> {
        lock(&self.records)
    }

    pub fn masters(&self) -> Masters {
        if lock(&self.drawn_at).is_some_and(|at| at.elapsed() < DRAWING_PAUSE) { Masters::One } else { self.masters }
    }

    pub fn on_draw(&self) {
        *lock(&self.drawn_at) = Some(Instant::now());
    }

    pub fn members(&self) -> Vec<u32> {
        self.order.client.membership().members().iter().map(|member| member.id).collect()
    }

    pub fn cancellations(&self) -> MutexGuard<'_, HashMap<u64, watch::Sender<bool>>> {
        lock(&self.cancellations)
    }

    /// Sends a request, and waits up to `time_max` for the reply while the member answers pings. Silence yields
    /// [`Status::Unfit`].
    pub async fn ask(&self, member: u32, request: Request, time_max: Duration) -> Reply {
        let ping = Request { transaction: request.transaction, ..Request::default() };
        let silence = async {
            loop {
                sleep(SIGN_OF_LIFE_PAUSE).await;
                if !timeout(self.order.timeout, self.send(member, &ping))
                    .await
                    .is_ok_and(|it| it.status() == Status::Done)
                {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            reply = self.send_in_parts(member, request) => reply,
            _ = timeout(time_max, silence) => Status::Unfit.into(),
        }
    }

    async fn send_in_parts(&self, member: u32, mut request: Request) -> Reply {
        while request.script.len() > PART_BYTES {
            let script = request.script.split_to(PART_BYTES);
            let reply = self.send(member, &Request { kind: RequestKind::Upload.into(), script, ..request }).await;
            if reply.status() != Status::Done {
                return reply;
            }
            request.offset += PART_BYTES as u64;
        }
        self.send(member, &request).await
    }

    async fn send(&self, member: u32, request: &Request) -> Reply {
        let reply = self.order.client.ask(member, marked(request)).await;
        reply.ok().and_then(|reply| Reply::decode(reply).ok()).unwrap_or_default()
    }
}

pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("AWS-LC aborts before it fails to give random bytes");
    bytes
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
