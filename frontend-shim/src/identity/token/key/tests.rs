//! Devices that fail, hang or keep nothing.
#![allow(clippy::unwrap_used)]

use std::sync::RwLock;

use super::*;
use crate::identity::signing::SigningKey;

#[derive(Default)]
struct Fake {
    is_broken: AtomicBool,
    /// Write-locked to make signing hang.
    gate: RwLock<()>,
    /// Whether only the first call blocks on `gate`.
    hangs_once: bool,
    asked: AtomicUsize,
    derives: bool,
    is_read_only: bool,
    stored: Mutex<Option<[u8; 32]>>,
}

impl Device for Fake {
    fn sessions(&self) -> usize {
        2
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Cause> {
        if self.asked.fetch_add(1, Ordering::SeqCst) == 0 || !self.hangs_once {
            drop(self.gate.read().unwrap());
        }
        if self.is_broken.load(Ordering::SeqCst) { Err(Cause::Failed("unplugged".into())) } else { Ok(message.into()) }
    }

    fn secret(&self, _: &[u8]) -> Result<Secret, Cause> {
        Ok(match *self.stored.lock().unwrap() {
            Some(value) => Secret { value, origin: SecretSource::Kept },
            None => {
                Secret { value: [1; 32], origin: if self.derives { SecretSource::Derived } else { SecretSource::New } }
            }
        })
    }

    fn store_secret(&self, _: &[u8], value: [u8; 32]) -> Result<(), Cause> {
        if self.is_read_only {
            return Err(Cause::NotKept { object: "object".into(), why: "read-only".into() });
        }
        *self.stored.lock().unwrap() = Some(value);
        Ok(())
    }
}

const SOON: Duration = Duration::from_millis(5);
const NEVER: Duration = Duration::from_secs(3600);

fn key_of(device: &Arc<Fake>, times: Times) -> TokenKey {
    TokenKey::start("vault", device.clone(), times).unwrap()
}

fn until(holds: impl Fn() -> bool) {
    let since = Instant::now();
    while !holds() {
        assert!(since.elapsed() < Duration::from_secs(30));
        thread::sleep(SOON);
    }
}

#[test]
fn an_idle_token_is_seen_to_fail_and_to_recover() {
    let device = Arc::new(Fake::default());
    let key = key_of(&device, Times { call_max: NEVER, retry: SOON, idle: SOON, ..TIMES });
    device.is_broken.store(true, Ordering::SeqCst);
    until(|| key.failure().is_some());
    assert_eq!(key.sign(b"block").unwrap_err().to_string(), "PKCS#11 token \"vault\": unplugged");
    device.is_broken.store(false, Ordering::SeqCst);
    until(|| key.failure().is_none());
    assert_eq!(key.sign(b"block").unwrap(), b"block");
}

#[test]
fn a_token_that_hangs_holds_up_one_caller_for_a_bounded_time_and_no_later_one() {
    let (device, call_max) = (Arc::new(Fake::default()), Duration::from_millis(100));
    let key = key_of(&device, Times { call_max, retry: NEVER, idle: NEVER, ..TIMES });
    let hanging = device.gate.write().unwrap();
    assert_eq!(key.sign(b"block").unwrap_err().cause, Cause::Silent(call_max));
    drop(hanging);
    (0..100).for_each(|_| assert!(key.sign(b"block").is_err()));
    assert!(device.asked.load(Ordering::SeqCst) <= 1, "only the probe asks a token that has failed");
}

#[test]
fn a_token_hangs_while_it_fails_and_any_call_has_not_returned() {
    for hangs_once in [false, true] {
        let device = Arc::new(Fake { hangs_once, is_broken: true.into(), ..Fake::default() });
        let hanging = device.gate.write().unwrap();
        let key = key_of(&device, Times { call_max: SOON * 20, retry: SOON, idle: SOON, hang: SOON * 200 });
        until(|| key.hangs());
        drop(hanging);
        until(|| key.failure().is_some_and(|error| matches!(error.cause, Cause::Failed(_))) && !key.hangs());
    }
}

#[test]
fn a_closed_token_is_not_called_and_has_not_failed() {
    let device = Arc::new(Fake::default());
    let key = key_of(&device, TIMES);
    key.close();
    assert!(key.sign(b"block").is_err() && key.failure().is_none());
    assert_eq!(device.asked.load(Ordering::SeqCst), 0);
}

#[test]
fn a_token_that_stores_nothing_has_a_secret_only_if_it_derives() {
    for derives in [false, true] {
        let key = key_of(&Arc::new(Fake { derives, is_read_only: true, ..Fake::default() }), TIMES);
        assert_eq!(key.keep_secret(b"label", &key.secret(b"label").unwrap()).is_ok(), derives);
    }
}

#[test]
fn a_key_that_moves_from_a_file_into_a_token_keeps_its_secret() {
    let pem = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem();
    let file = || SigningKey::from_pem(pem.as_bytes()).unwrap();
    let device = Arc::new(Fake { derives: true, ..Fake::default() });
    let in_token = |also| SigningKey::in_token(key_of(&device, TIMES), file().spki_der(), also);
    let value = |key: SigningKey| key.secret(b"label").unwrap().value;
    assert_ne!(value(in_token(None)), value(file()));
    let both = in_token(Some(file()));
    both.keep_secret(b"label", &both.secret(b"label").unwrap()).unwrap();
    assert_eq!(value(in_token(None)), value(file()), "the file is gone");

    *device.stored.lock().unwrap() = Some([2; 32]);
    assert_eq!(value(both), [2; 32], "a file that turns up later changes nothing");
}

#[test]
fn a_key_that_is_dropped_leaves_no_thread_to_call_the_device_or_to_end() {
    struct Ending;
    impl Drop for Ending {
        fn drop(&mut self) {
            HAS_ENDED.store(true, Ordering::SeqCst);
        }
    }
    static HAS_ENDED: AtomicBool = AtomicBool::new(false);
    thread_local!(static ENDING: Ending = const { Ending });

    let device = Arc::new(Fake::default());
    let key = key_of(&device, Times { call_max: NEVER, ..TIMES });
    key.shared.call(|_| ENDING.with(|_| Ok(()))).unwrap();
    until(|| key.shared.calls.load(Ordering::SeqCst) == 0);
    drop(key);
    assert_eq!(Arc::strong_count(&device), 1);
    thread::sleep(20 * SOON);
    assert!(!HAS_ENDED.load(Ordering::SeqCst));
}

#[test]
fn an_opening_that_hangs_is_given_up_with_a_remedy() {
    let (_held, never) = mpsc::channel::<()>();
    let cause = on_permanent_thread(SOON, move || Ok(never.recv().is_ok())).unwrap_err();
    assert_eq!(cause, Cause::Silent(SOON));
    assert!(cause.to_string().contains("check the device"));
}

#[test]
fn the_thread_that_opens_a_token_runs_no_cleanup_that_could_hang() {
    struct Cleanup;
    impl Drop for Cleanup {
        fn drop(&mut self) {
            HAS_RUN.store(true, Ordering::SeqCst);
        }
    }
    static HAS_RUN: AtomicBool = AtomicBool::new(false);
    thread_local!(static CLEANUP: Cleanup = const { Cleanup });

    on_permanent_thread(NEVER, || CLEANUP.with(|_| Ok(()))).unwrap();
    thread::sleep(20 * SOON);
    assert!(!HAS_RUN.load(Ordering::SeqCst));
}
