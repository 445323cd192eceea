//! Only what every release of Fabric reads alike is ordered, and what a chain holds already stays readable.

mod certificates;
mod channel;
mod nodes;
mod oddities;
mod policies;
mod real_peers;
mod stored;
mod verdicts;
