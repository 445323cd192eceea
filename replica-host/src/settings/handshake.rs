//! The group's members and shared settings, as stated in the first frame of each connection from a node or frontend to
//! a node.
//!
//! These parameters let a node that knows the same members under other settings report the difference.
//!
//! The default (plain) settings are encoded as no bytes, so such frames equal those of releases without shared
//! settings.

use mod_smart::GroupId;
use mod_smart::codec::{CodecError, Reader, Writer};

use crate::settings::{GroupSettings, PLAIN, as_written};

/// The members and settings of a group, as one end of a connection assumes them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandshakeParameters {
    /// Identifies the members: it is the id that their group would have under the default settings.
    pub members: GroupId,
    /// The shared settings in force.
    pub settings: GroupSettings,
}

impl HandshakeParameters {
    /// The parameters of a group with the default settings.
    #[must_use]
    pub const fn plain(group: GroupId) -> Self {
        Self { members: group, settings: GroupSettings::plain() }
    }

    /// Writes the parameters at the end of a frame. For the default settings nothing is written.
    pub fn encode(&self, writer: &mut Writer) {
        if self.settings != PLAIN {
            writer.raw(&self.members.0);
            self.settings.encode(writer);
        }
    }

    /// Reads the parameters from the end of a frame that names this group.
    pub fn decode(reader: &mut Reader, group: GroupId) -> Result<Self, CodecError> {
        let left = reader.left();
        if left == 0 {
            return Ok(Self::plain(group));
        }
        let parameters = Self { members: GroupId(reader.array()?), settings: GroupSettings::decode(reader)? };
        // Refuse default settings that are written out, so that each frame has only one encoding.
        if parameters.settings == PLAIN { Err(CodecError::Trailing(left)) } else { Ok(parameters) }
    }

    /// Describes how our settings differ from those of a dialler that means the same members, for the logs of both
    /// sides. `None` if the dialler means other members, or the settings are equal. `dialler` names its kind, such as
    /// "node".
    #[must_use]
    pub fn difference(&self, dialled_by: &Self, dialler: &str) -> Option<String> {
        if self.members != dialled_by.members {
            return None;
        }
        let difference = self.settings.difference(&dialled_by.settings)?;
        let difference = difference.between("at the node that was dialled", &format!("at the {dialler} that dials"));
        Some(format!(
            "the members of the group are the same, and their settings of ordering differ: {difference}. To follow the node \
             that was dialled, set {}",
            as_written(&self.settings.lines())
        ))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn parameters(settings: &str) -> HandshakeParameters {
        HandshakeParameters { members: GroupId([1; 32]), settings: toml::from_str(settings).unwrap() }
    }

    fn encoded(parameters: &HandshakeParameters) -> Reader {
        let mut writer = Writer::default();
        parameters.encode(&mut writer);
        Reader::new(writer.finish())
    }

    #[test]
    fn terms_survive_their_bytes_and_plain_ones_have_none() {
        let (plain, wide) = (parameters("window = 1"), parameters("window = 4"));
        assert_eq!(encoded(&plain).left(), 0);
        assert_eq!(HandshakeParameters::decode(&mut encoded(&plain), plain.members), Ok(plain.clone()));
        let mut reader = encoded(&wide);
        assert_eq!(HandshakeParameters::decode(&mut reader, GroupId([9; 32])), Ok(wide));
        assert_eq!(reader.left(), 0);
        let mut writer = Writer::default();
        writer.raw(&[1; 32]);
        plain.settings.encode(&mut writer);
        let spelt_out = HandshakeParameters::decode(&mut Reader::new(writer.finish()), plain.members);
        assert_matches!(spelt_out, Err(CodecError::Trailing(_)), "one frame has one encoding");
    }

    #[test]
    fn what_differs_is_said_of_the_same_members_only() {
        let (node, frontend) = (parameters("window = 4"), parameters("window = 1"));
        let why = "the members of the group are the same, and their settings of ordering differ: `window` is 4 at the node that \
                   was dialled and 1 at the frontend that dials. To follow the node that was dialled, set under BFT.Ordering \
                   in orderer.yaml: FaultModel: \"byzantine\"; Delta: 0; Heavy: []; Leaders: []; Window: 4; Tentative: false";
        assert_eq!(node.difference(&frontend, "frontend").as_deref(), Some(why));
        assert_eq!(node.difference(&node, "frontend"), None);
        assert_eq!(node.difference(&HandshakeParameters { members: GroupId([2; 32]), ..frontend }, "frontend"), None);
    }
}
