//! A disk that hangs.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use crate::ledger::Ledger;

#[test]
fn a_task_that_waits_for_a_write_holds_up_no_other() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let ledger = Arc::new(Ledger::open_mending(folder.path()).unwrap());
    let (writing, waiting, (done, other)) = (ledger.state(), Arc::clone(&ledger), mpsc::channel());
    runtime.spawn(async move {
        tokio::spawn(async move { done.send(()) });
        waiting.bytes()
    });
    other.recv_timeout(Duration::from_secs(60)).unwrap();
    drop(writing);
}
