//! Tests of how the pool shares its capacity.

#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

use super::*;
use crate::net::framing::{FrameReader, encode_frame};
use crate::tls::Spki;

fn key(number: u8) -> Spki {
    Spki::from_der(vec![number].into())
}

#[tokio::test]
async fn a_job_that_panics_ends_itself_alone() {
    let pool = WorkPool::start("test", 1, 4).unwrap();
    assert_eq!(pool.run(|| -> u8 { panic!("a job that must not end the process") }).await, None);
    assert_eq!(pool.run(|| 7).await, Some(7));
}

#[tokio::test]
async fn the_work_of_others_and_of_this_node_does_not_wait_for_that_of_a_busy_client() {
    let pool = WorkPool::start("test", 1, 4).unwrap();
    let done = Arc::new(AtomicUsize::new(0));
    let job = || {
        let done = Arc::clone(&done);
        move || done.fetch_add(1, Ordering::SeqCst)
    };
    // The thread is held until all jobs wait. The first poll queues a job, and it stays without its caller.
    let (gate, shut) = std::sync::mpsc::channel::<()>();
    assert!(pool.run(move || shut.recv()).now_or_never().is_none());
    let busy = pool.client(key(1));
    for _ in 0..300 {
        let permit = busy.room(100).await.unwrap();
        assert!(permit.run(job()).now_or_never().is_none());
    }
    let permit = pool.client(key(2)).room(100).await.unwrap();
    let (other, own, ()) = futures::join!(permit.run(job()), pool.run(job()), async move { drop(gate) });
    let waited_for = other.unwrap().max(own.unwrap());
    assert!(waited_for <= 4, "{waited_for} of 300 jobs of another client");
}

#[tokio::test]
async fn large_work_leaves_a_thread_to_small_work() {
    let pool = WorkPool::start("test", 2, 4).unwrap();
    let (done, working) = std::sync::mpsc::channel::<()>();
    let working = Arc::new(Mutex::new(working));
    for client in [1, 2, 3] {
        let (permit, working) = (pool.client(key(client)).room(20 << 20).await.unwrap(), Arc::clone(&working));
        tokio::spawn(async move { permit.run(move || working.lock().unwrap().recv()).await });
    }
    tokio::time::sleep(Duration::from_millis(50)).await;
    let permit = pool.client(key(4)).room(1 << 20).await.unwrap();
    assert_eq!(timeout(Duration::from_secs(10), permit.run(|| 7)).await.unwrap(), Some(7));
    drop(done);
}

#[tokio::test(start_paused = true)]
async fn a_frame_of_any_size_is_read() {
    let client = WorkPool::start("test", 1, 4).unwrap().client(key(1));
    let sizes = [10, SMALL_BYTES_MAX + 1, 3, SMALL_BYTES_MAX - 1, 5 << 20];
    let bytes: Vec<u8> = sizes.iter().flat_map(|size| encode_frame(9, &[&vec![1; *size]])).collect();
    let mut reader = FrameReader::new(&bytes[..], 100);
    for size in sizes {
        let (frame, turn) = client.read_frame(&mut reader).await.unwrap();
        assert_eq!((frame.unwrap().payload.len(), turn.is_some()), (size, size >= SMALL_BYTES_MAX));
    }
    assert!(client.read_frame(&mut reader).await.unwrap().0.is_none());
}

#[tokio::test(start_paused = true)]
async fn many_certificates_have_few_large_frames_in_memory_and_members_do_not_wait_for_them() {
    let pool = WorkPool::start("test", 1, 4).unwrap();
    let frame = encode_frame(9, &[&vec![1; SMALL_BYTES_MAX]]);
    let read = async |client: ClientWork| {
        timeout(Duration::from_secs(60), client.read_frame(&mut FrameReader::new(&frame[..], 100)))
            .await
            .unwrap()
            .unwrap()
    };
    let mut held = Vec::new();
    for number in 0..quotas::COMMON_LARGE_FRAMES_MAX {
        held.push(read(pool.client(key(number as u8))).await);
    }
    assert!(timeout(Duration::from_millis(50), read(pool.client(key(100)))).await.is_err());
    assert!(read(pool.client(key(101)).of_member()).await.0.is_some());
    held.pop();
    assert!(read(pool.client(key(100))).await.0.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_large_frame_that_stands_still_is_given_up() {
    let frame = encode_frame(9, &[&vec![1; SMALL_BYTES_MAX]]);
    let (mut near, far) = tokio::io::duplex(frame.len());
    near.write_all(&frame[..frame.len() / 2]).await.unwrap();
    let mut reader = FrameReader::new(far, frame.len());
    let error = client::read_unless_stalled(&mut reader, Duration::from_millis(20)).await.unwrap_err();
    assert!(error.to_string().contains("does not come"), "{error}");
}
