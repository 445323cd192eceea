//! The frontend as a client of the nodes.

mod catching_up;
mod certificates;
mod collecting;
mod directory;
mod quorum;
mod relaying;
mod tentative;
