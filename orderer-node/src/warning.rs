//! Warnings for the operator. Each has a typed subject, so that code need not infer it from the text.

use std::fmt;

use fabric_proto::ChannelId;
use serde::{Deserialize, Serialize};

/// Something that the operator should correct. `Display` gives its line in the status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    pub subject: Subject,
    pub text: String,
}

/// What a warning is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    Node,
    /// A group, by the first digits of its id.
    Group(String),
    Channel(String),
    /// The BlockValidation policy of the named channel is too weak.
    WeakPolicy(String),
    /// Whether peers can reach this node and the blocks that they need, in the named channel or in all. A correct
    /// deployment or an unknown client can cause such a warning too, so no check fails because of it.
    Reach(Option<String>),
    /// A panic that the process has survived. The warning lasts until a restart, so no check fails because of it.
    Bug,
}

impl Warning {
    pub(crate) const fn of_node(text: String) -> Self {
        Self { subject: Subject::Node, text }
    }

    pub(crate) fn of_channel(id: &ChannelId, text: String) -> Self {
        Self { subject: Subject::Channel(id.to_string()), text }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = &self.text;
        match &self.subject {
            Subject::Node | Subject::Reach(None) | Subject::Bug => f.write_str(text),
            Subject::Group(digits) => write!(f, "group {digits}: {text}"),
            Subject::Channel(id) | Subject::WeakPolicy(id) | Subject::Reach(Some(id)) => {
                write!(f, "channel {id}: {text}")
            }
        }
    }
}
