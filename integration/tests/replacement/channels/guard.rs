//! No update, join or recovery that the nodes take stops a channel.

mod administrators;
mod allowlist;
mod authorities;
mod edits;
mod model;
mod nodes;
mod seeded;
mod slips;
mod type_change;
mod verdicts;
