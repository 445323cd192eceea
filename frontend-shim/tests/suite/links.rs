//! The frontend as a client of the nodes.

mod catching_up;
mod certificates;
mod collecting;
mod directory;
mod relaying;
mod tentative;
