//! Tests with four correct nodes that share one slow link to a frontend. A needless copy delays the next bodies, which
//! are then asked for too, so a frontend that is too hasty never recovers.
#![allow(clippy::disallowed_methods, clippy::unwrap_used)]

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use mod_smart::{GroupId, ReplicaId, View, Voters};

use super::{BodySearch, SourceTimings, search};

/// A pushed block, with the time that the link still needs to carry it.
struct Frame {
    number: usize,
    has_body: bool,
    left: Duration,
}

#[derive(Default)]
struct Link {
    sessions: [VecDeque<Frame>; 4],
    /// For each block, who has pushed it, and whose body has come first.
    pushed: Vec<(Voters, Option<ReplicaId>)>,
    busy: Voters,
}

impl Link {
    fn carry(&mut self, time: Duration) {
        let sending = self.sessions.iter().filter(|session| !session.is_empty()).count() as u32;
        for (node, session) in (0..).map(ReplicaId).zip(&mut self.sessions) {
            let Some(frame) = session.front_mut() else { continue };
            frame.left = frame.left.saturating_sub(time / sending);
            if frame.has_body {
                self.busy.insert(node);
            }
            if frame.left.is_zero() {
                let (pushed, body) = &mut self.pushed[frame.number];
                pushed.insert(node);
                *body = body.or(frame.has_body.then_some(node));
                session.pop_front();
            }
        }
    }
}

/// How many bodies the frontend requests, if each body takes about `usual` and the bodies fill two thirds of the link.
fn requests(usual: Duration) -> usize {
    let (view, start, step) = (View::flat(GroupId([0; 32]), 4).unwrap(), Instant::now(), usual / 100);
    let time_of = |number: usize| usual * [10, 6, 14, 9, 13, 7, 11][number % 7] / 10;
    let (mut link, mut timings, mut seeking) = (Link::default(), SourceTimings::new(4), None::<BodySearch>);
    let (mut now, mut next, mut requests) = (start, 0, 0);
    while next < BLOCKS {
        let number = link.pushed.len();
        if number < BLOCKS && now >= start + usual * 3 / 2 * number as u32 {
            link.pushed.push((Voters::NONE, None));
            for (node, session) in link.sessions.iter_mut().enumerate() {
                let has_body = node == number % 4;
                session.push_back(Frame { number, has_body, left: time_of(number) * u32::from(has_body) });
            }
        }
        link.carry(step);
        now += step;
        assert!(now < start + usual * 2 * BLOCKS as u32, "it falls behind, after {requests} requests");
        let Some(&(pushed, body)) = link.pushed.get(next).filter(|(pushed, _)| view.is_quorum(*pushed)) else {
            continue;
        };
        let search = seeking.get_or_insert_with(|| {
            link.busy = Voters::NONE;
            search(ReplicaId(next as u16 % 4), &timings, now)
        });
        if let Some(from) = body {
            search.end(from, &mut timings, now);
            (seeking, next) = (None, next + 1);
        } else {
            search.on_traffic(&view, pushed, now, || std::mem::take(&mut link.busy));
            let late = search.go_on(pushed, &mut timings, now, |node| {
                link.sessions[node.index()].push_back(Frame { number: next, has_body: true, left: time_of(next) });
                requests += 1;
                true
            });
            assert_eq!(late, None, "all are correct");
        }
    }
    requests
}

#[test]
fn a_frontend_keeps_up_on_a_link_that_can_carry_each_body_once() {
    for millis in [300, 1000, 5000, 20_000] {
        let requests = requests(Duration::from_millis(millis));
        assert!(requests <= BLOCKS / 5, "{requests} for bodies of {millis} ms");
    }
}

const BLOCKS: usize = 80;
