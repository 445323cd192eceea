//! The simulated network, in which each direction of each link behaves on its own.

use std::time::Duration;

use fastrand::Rng;
use mod_smart::Time;

use super::queue::Place;

/// The distribution of message delays.
#[derive(Clone, Copy, Debug)]
pub struct Delays {
    /// The smallest delay.
    pub min: Duration,
    /// The largest random addition to it.
    pub spread: Duration,
    /// Per mille of messages that take ten times as long.
    pub stragglers: u32,
}

/// One direction of a link.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    is_cut: bool,
    clogged_until: Time,
    last_arrival: Time,
    /// Far apart: more delay on this link for the whole run.
    distance: Duration,
}

#[derive(Debug)]
pub(crate) struct Network {
    places: usize,
    links: Vec<Link>,
    delays: Delays,
    random: Rng,
    /// Per mille of messages.
    pub loss: u32,
    /// Per mille of messages.
    pub repeats: u32,
    /// Do messages overtake each other?
    pub is_reordering: bool,
    /// The factor on all delays.
    pub slowness: u32,
    pub lost: u64,
    pub repeated: u64,
}

impl Network {
    pub fn new(places: usize, delays: Delays, distances: Duration, mut random: Rng) -> Self {
        let far = |random: &mut Rng| distances.mul_f64(random.f64());
        let links = (0..places * places).map(|_| Link { distance: far(&mut random), ..Link::default() }).collect();
        Self {
            places,
            links,
            delays,
            random,
            loss: 0,
            repeats: 0,
            is_reordering: false,
            slowness: 1,
            lost: 0,
            repeated: 0,
        }
    }

    /// The arrival times of a message that is sent now: none, one or two.
    pub fn arrivals(&mut self, now: Time, from: Place, to: Place) -> [Option<Time>; 2] {
        if self.link(from, to).is_cut || self.random.u32(..1000) < self.loss {
            self.lost += 1;
            return [None, None];
        }
        let first = self.arrival(now, from, to);
        let second = (self.random.u32(..1000) < self.repeats).then(|| self.arrival(now, from, to));
        self.repeated += u64::from(second.is_some());
        [Some(first), second]
    }

    fn arrival(&mut self, now: Time, from: Place, to: Place) -> Time {
        let Delays { min, spread, stragglers } = self.delays;
        let mut delay = min + Duration::from_nanos(self.random.u64(..=spread.as_nanos() as u64));
        if self.random.u32(..1000) < stragglers {
            delay *= 10;
        }
        let (slowness, is_reordering) = (self.slowness, self.is_reordering);
        let link = self.link(from, to);
        let arrival = now.after((delay + link.distance) * slowness).max(link.clogged_until);
        let arrival = if is_reordering { arrival } else { arrival.max(link.last_arrival) };
        link.last_arrival = link.last_arrival.max(arrival);
        arrival
    }

    pub fn cut(&mut self, from: Place, to: Place) {
        self.link(from, to).is_cut = true;
    }

    /// Heals all cut links. Returns each pair that was cut, once.
    pub fn join(&mut self) -> Vec<(Place, Place)> {
        let mut joined = Vec::new();
        for a in 0..self.places {
            for b in a + 1..self.places {
                let was_cut = [(a, b), (b, a)].map(|(from, to)| std::mem::take(&mut self.link(from, to).is_cut));
                if was_cut.contains(&true) {
                    joined.push((a, b));
                }
            }
        }
        joined
    }

    /// Nothing arrives before this time; what is sent until then arrives together.
    pub fn clog(&mut self, from: Place, to: Place, until: Time) {
        let link = self.link(from, to);
        link.clogged_until = link.clogged_until.max(until);
    }

    /// Gives this place new connections: its next messages do not wait for those still in transit.
    pub fn connect_anew(&mut self, from: Place) {
        for to in 0..self.places {
            let link = self.link(from, to);
            (link.clogged_until, link.last_arrival) = (Time(0), Time(0));
        }
    }

    /// Ends all faults. Messages in transit are not affected.
    pub fn calm(&mut self) {
        (self.loss, self.repeats, self.is_reordering, self.slowness) = (0, 0, false, 1);
        self.links.iter_mut().for_each(|link| link.clogged_until = Time(0));
    }

    fn link(&mut self, from: Place, to: Place) -> &mut Link {
        &mut self.links[from * self.places + to]
    }
}
