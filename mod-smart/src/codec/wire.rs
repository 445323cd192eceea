//! The [`Wire`] trait, and macros that derive both the encoder and the decoder of a type from one declaration.

use bytes::Bytes;

use super::primitives::{CodecError, Reader, Writer};

/// A type with exactly one binary encoding.
pub(crate) trait Wire: Sized {
    fn write(&self, writer: &mut Writer);
    fn read(reader: &mut Reader) -> Result<Self, CodecError>;
}

/// The encoding of a field whose type does not determine it. No `Vec` is [`Wire`], so every list must name its bound.
pub(crate) trait Format<T> {
    fn write(&self, value: &T, writer: &mut Writer);
    fn read(&self, reader: &mut Reader) -> Result<T, CodecError>;
}

/// Declares structs as `Type { field, field as FORMAT }`. Their fields are encoded in that order.
macro_rules! structs {
    ($($name:ty { $($field:tt $(as $format:ident)?),+ })+) => {$(
        impl Wire for $name {
            fn write(&self, writer: &mut Writer) {
                $(write_field!(&self.$field, writer $(, $format)?);)+
            }

            fn read(reader: &mut Reader) -> Result<Self, CodecError> {
                Ok(Self { $($field: read_field!(reader $(, $format)?)),+ })
            }
        }
    )+};
}

/// Declares enums as `Type { tag => Variant(field, field as FORMAT), }`. The tag is one byte before the fields.
macro_rules! enums {
    ($($name:ty { $($tag:literal => $variant:ident $(($($field:ident $(as $format:ident)?),+))?,)+ })+) => {$(
        impl Wire for $name {
            fn write(&self, writer: &mut Writer) {
                match self {$(
                    Self::$variant $(($($field),+))? => {
                        writer.u8($tag);
                        $($(write_field!($field, writer $(, $format)?);)+)?
                    }
                )+}
            }

            #[deny(unreachable_patterns, reason = "a tag names one variant")]
            fn read(reader: &mut Reader) -> Result<Self, CodecError> {
                match reader.u8()? {
                    $($tag => Ok(Self::$variant $(($(read_field!(reader $(, $format)?)),+))?),)+
                    tag => Err(CodecError::Tag(tag)),
                }
            }
        }
    )+};
}

macro_rules! write_field {
    ($value:expr, $writer:ident) => {
        Wire::write($value, $writer)
    };
    ($value:expr, $writer:ident, $format:ident) => {
        $format.write($value, $writer)
    };
}

macro_rules! read_field {
    ($reader:ident) => {
        Wire::read($reader)?
    };
    ($reader:ident, $format:ident) => {
        $format.read($reader)?
    };
}

macro_rules! numbers {
    ($($number:ident),+) => {$(
        impl Wire for $number {
            fn write(&self, writer: &mut Writer) {
                writer.$number(*self);
            }

            fn read(reader: &mut Reader) -> Result<Self, CodecError> {
                reader.$number()
            }
        }
    )+};
}

pub(crate) use {enums, read_field, structs, write_field};

numbers!(u16, u32, u64, bool);

impl<const N: usize> Wire for [u8; N] {
    fn write(&self, writer: &mut Writer) {
        writer.raw(self);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        reader.array()
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn write(&self, writer: &mut Writer) {
        self.0.write(writer);
        self.1.write(writer);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok((A::read(reader)?, B::read(reader)?))
    }
}

/// The encoding of a list: a count, then the members. The bounds are those of [`Reader::list`].
pub(crate) struct List {
    pub(crate) count_max: usize,
    pub(crate) member_bytes_min: usize,
}

impl<T: Wire> Format<Vec<T>> for List {
    fn write(&self, members: &Vec<T>, writer: &mut Writer) {
        writer.count(members.len());
        members.iter().for_each(|member| member.write(writer));
    }

    fn read(&self, reader: &mut Reader) -> Result<Vec<T>, CodecError> {
        reader.list(self.count_max, self.member_bytes_min, T::read)
    }
}

/// The encoding of a bounded byte string: a length, then that many bytes.
pub(crate) struct Blob {
    pub(crate) bytes_max: usize,
}

impl Format<Bytes> for Blob {
    fn write(&self, bytes: &Bytes, writer: &mut Writer) {
        writer.bytes(bytes);
    }

    fn read(&self, reader: &mut Reader) -> Result<Bytes, CodecError> {
        let bytes = reader.bytes()?;
        if bytes.len() > self.bytes_max { Err(CodecError::Count(bytes.len() as u64)) } else { Ok(bytes) }
    }
}
