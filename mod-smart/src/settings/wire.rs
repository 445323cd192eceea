//! The canonical encoding of settings.
//! Group ids and handshakes use it.

use super::{FaultModel, GroupSettings, IDS_MAX};
use crate::codec::{CodecError, Reader, Writer};

impl GroupSettings {
    /// Appends the canonical encoding. Equal settings must have equal bytes, because group ids and handshakes contain
    /// them.
    pub fn encode(&self, writer: &mut Writer) {
        writer.u8(VERSION);
        writer.u8(match self.fault_model {
            FaultModel::Byzantine => 0,
            FaultModel::Crash => 1,
        });
        writer.u16(self.delta as u16);
        encode_ids(writer, self.heavy.iter());
        encode_ids(writer, self.leaders.iter());
        writer.u64(self.window);
        writer.u8(u8::from(self.tentative));
    }

    /// Decodes another node's settings, without validating them.
    ///
    /// # Errors
    /// The bytes are no settings of this version.
    pub fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        match reader.u8()? {
            VERSION => {}
            other => return Err(CodecError::Tag(other)),
        }
        let fault_model = match reader.u8()? {
            0 => FaultModel::Byzantine,
            1 => FaultModel::Crash,
            other => return Err(CodecError::Tag(other)),
        };
        let delta = usize::from(reader.u16()?);
        let heavy = reader.list(IDS_MAX, ID_BYTES, Reader::u32)?;
        if !heavy.is_sorted_by(|one, next| one < next) {
            return Err(CodecError::Order);
        }
        let leaders = reader.list(IDS_MAX, ID_BYTES, Reader::u32)?;
        let (window, tentative) = (reader.u64()?, reader.bool()?);
        Ok(Self { fault_model, delta, heavy: heavy.into_iter().collect(), leaders, window, tentative })
    }
}

fn encode_ids<'a>(writer: &mut Writer, ids: impl ExactSizeIterator<Item = &'a u32>) {
    writer.count(ids.len());
    for id in ids {
        writer.u32(*id);
    }
}

/// The version of the encoding.
const VERSION: u8 = 1;

/// Bytes of an encoded member id.
const ID_BYTES: usize = 4;
