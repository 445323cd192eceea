//! `dev --wan`: emulates wide-area delays between the processes of a network.
//!
//! No network emulator of the operating system is needed: each process dials a relay instead of every node at another
//! site. A client is at the site of its frontend, so its traffic is not delayed.

mod alarm;
mod line;
pub mod matrix;
mod pump;
mod relay;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, ValueEnum};

use self::alarm::PreciseTimer;
use self::line::Line;
use self::matrix::{Matrix, OneWay};
use self::relay::{Relay, Route};
use super::frontends::FrontendPlan;
use super::network::NodePlan;
use super::placement::Placement;

/// Where the processes of a network are.
#[derive(Args, Clone, Debug, Default)]
pub struct WanOptions {
    /// Put nodes and frontends at sites, and delay what they say to each other: table-5.7, or a CSV file of round trips
    #[arg(long, value_name = "MATRIX")]
    pub wan: Option<String>,
    /// The site of each node [default: in the order of the matrix, from its beginning again when it ends]
    #[arg(long, value_name = "SITE,...", value_delimiter = ',', requires = "wan")]
    pub wan_sites: Vec<String>,
    /// The site of each frontend of its own [default: those after the nodes']
    #[arg(long, value_name = "SITE,...", value_delimiter = ',', requires = "wan")]
    pub wan_frontends: Vec<String>,
    /// Whether delays vary, as the matrix says
    #[arg(long, value_name = "WHETHER", value_enum, default_value_t, requires = "wan")]
    pub wan_jitter: JitterOption,
    /// What one process can send to another, in 10^6 bits per second [default: no bound]
    #[arg(long, value_name = "N", requires = "wan", value_parser = clap::value_parser!(u32).range(1..))]
    pub wan_mbps: Option<u32>,
}

/// Whether delays vary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum JitterOption {
    /// Every delay is the mean.
    #[default]
    Off,
    /// Normal, with the deviations of the matrix; what would be below zero is zero.
    #[value(alias = "on")]
    Table,
}

/// The emulated links. Dropping this closes them.
#[derive(Debug, Default)]
pub(super) struct Wan {
    description: Option<String>,
    _relays: Vec<Relay>,
}

/// A node or frontend, with the index of its site in the matrix.
struct Placed<'a> {
    name: &'a str,
    place: usize,
    placement: &'a mut Placement,
}

impl WanOptions {
    /// Assigns a site to each process, and starts the relays between them.
    ///
    /// # Errors
    /// There is no such matrix or site, or no port is left.
    pub(super) async fn start(&self, nodes: &mut [NodePlan], frontends: &mut [FrontendPlan]) -> anyhow::Result<Wan> {
        let Some(name) = &self.wan else { return Ok(Wan::default()) };
        let matrix = Matrix::find(name)?;
        let sites = places(&matrix, "--wan-sites", &self.wan_sites, 0, nodes.len())?;
        let of_frontends = places(&matrix, "--wan-frontends", &self.wan_frontends, nodes.len(), frontends.len())?;
        let targets: Vec<(String, SocketAddr)> = nodes.iter().map(|node| (node.address.clone(), node.listen)).collect();
        let placed_nodes = nodes.iter_mut().zip(&sites);
        let placed_nodes =
            placed_nodes.map(|(node, &place)| Placed { name: &node.name, place, placement: &mut node.placement });
        let placed_frontends = frontends.iter_mut().zip(&of_frontends);
        let placed_frontends = placed_frontends.map(|(frontend, &place)| Placed {
            name: &frontend.name,
            place,
            placement: &mut frontend.placement,
        });
        let mut placed: Vec<Placed<'_>> = placed_nodes.chain(placed_frontends).collect();
        let relays = self.link(&matrix, &mut placed, &targets).await?;
        let described = placed.iter().map(|it| format!("{} {}", it.name, matrix.sites()[it.place]));
        let mut description = format!("wide-area delays of {name}: {}", described.collect::<Vec<_>>().join(", "));
        description += match self.wan_jitter {
            JitterOption::Off => "; no jitter",
            JitterOption::Table => "; with jitter",
        };
        if let Some(mbps) = self.wan_mbps {
            description += &format!("; {mbps} Mbit/s from one process to another");
        }
        Ok(Wan { description: Some(description), _relays: relays })
    }

    /// Starts a delaying TCP proxy from each process to each node, unless the path has neither a delay nor a bandwidth
    /// limit.
    async fn link(
        &self,
        matrix: &Matrix,
        placed: &mut [Placed<'_>],
        targets: &[(String, SocketAddr)],
    ) -> anyhow::Result<Vec<Relay>> {
        let alarm = Arc::new(PreciseTimer::start()?);
        let bytes_per_s = self.wan_mbps.map(|mbps| f64::from(mbps) * 1e6 / 8.0);
        let places: Vec<usize> = placed.iter().map(|process| process.place).collect();
        let mut lines: BTreeMap<(usize, usize), Arc<Line>> = BTreeMap::new();
        let mut relays = Vec::new();
        for (from, process) in placed.iter_mut().enumerate() {
            process.placement.site = Some(matrix.sites()[process.place].clone());
            for (to, (address, listen)) in targets.iter().enumerate().filter(|(to, _)| *to != from) {
                let delay = self.delay(matrix, places[from], places[to]);
                if delay == OneWay::default() && bytes_per_s.is_none() {
                    continue;
                }
                // All bytes from one process to another share one emulated path and its bandwidth, whichever side has
                // dialled.
                let mut line = |from: usize, to: usize| {
                    let seed = (from as u64) << 32 | to as u64;
                    Arc::clone(lines.entry((from, to)).or_insert_with(|| Arc::new(Line::new(delay, bytes_per_s, seed))))
                };
                let route = Route { there: line(from, to), back: line(to, from) };
                let relay = Relay::start(*listen, route, Arc::clone(&alarm)).await?;
                process.placement.addresses.insert(address.clone(), relay.address().to_string());
                relays.push(relay);
            }
        }
        Ok(relays)
    }

    fn delay(&self, matrix: &Matrix, from: usize, to: usize) -> OneWay {
        let delay = matrix.one_way(from, to);
        match self.wan_jitter {
            JitterOption::Off => OneWay { mean: delay.mean, ..OneWay::default() },
            JitterOption::Table => delay,
        }
    }
}

impl Wan {
    /// A line for the console that lists the sites; `None` without `--wan`.
    pub(super) fn description(&self) -> Option<&str> {
        self.description.as_deref()
    }
}

/// The matrix indices of `count` processes: those of the named sites, or consecutive ones from `first`.
fn places(matrix: &Matrix, option: &str, named: &[String], first: usize, count: usize) -> anyhow::Result<Vec<usize>> {
    if named.is_empty() {
        return Ok((first..first + count).map(|at| at % matrix.sites().len()).collect());
    }
    ensure!(named.len() == count, "{option} names {} sites, there are {count} to place", named.len());
    let place = |name: &String| {
        let Some(place) = matrix.place(name) else {
            bail!("{name:?} is not among the sites {}", matrix.sites().join(", "));
        };
        Ok(place)
    };
    named.iter().map(place).collect::<anyhow::Result<_>>().with_context(|| option.to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn processes_are_where_they_are_named_or_one_after_the_other() {
        let matrix = Matrix::table_5_7();
        let place = |named: &[&str], first, count| {
            let named: Vec<String> = named.iter().map(|&name| name.to_owned()).collect();
            places(&matrix, "--wan-sites", &named, first, count).map_err(|error| format!("{error:#}"))
        };
        assert_eq!(place(&[], 0, 4).unwrap(), [0, 1, 2, 3]);
        assert_eq!(place(&[], 4, 3).unwrap(), [4, 0, 1]);
        assert_eq!(place(&["oregon", "Virginia"], 0, 2).unwrap(), [2, 4]);
        assert_eq!(place(&["oregon"], 0, 2).unwrap_err(), "--wan-sites names 1 sites, there are 2 to place");
        let error = place(&["Paris"], 0, 1).unwrap_err();
        assert!(error.starts_with("--wan-sites: \"Paris\" is not among the sites Ireland, Sao Paulo"), "{error}");
    }
}
