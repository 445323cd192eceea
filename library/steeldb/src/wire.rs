//! The framing of PostgreSQL's protocol, version 3, for both of its sides.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// A message: its type, and what follows its length.
#[derive(Clone)]
pub struct Frame {
    pub kind: u8,
    pub body: Bytes,
}

/// Takes the first message off the input, if all of it is there.
pub fn take(input: &mut BytesMut, bytes_max: usize) -> io::Result<Option<Frame>> {
    let Some(&[kind, a, b, c, d]) = input.first_chunk() else { return Ok(None) };
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if !(4..=bytes_max).contains(&length) {
        return Err(io::Error::other(format!("a message has {length} bytes, and 4 to {bytes_max} are allowed")));
    }
    if input.len() <= length {
        return Ok(None);
    }
    input.advance(5);
    Ok(Some(Frame { kind, body: input.split_to(length - 4).freeze() }))
}

/// Makes space in the input buffer for the next read from the socket.
pub fn reserve(input: &mut BytesMut) {
    if input.capacity() - input.len() < 4096 {
        input.reserve(32 << 10);
    }
}

/// Appends a message whose body is these parts.
pub fn put(output: &mut BytesMut, kind: u8, parts: &[&[u8]]) {
    output.put_u8(kind);
    output.put_u32(4 + parts.iter().map(|part| part.len() as u32).sum::<u32>());
    for part in parts {
        output.put_slice(part);
    }
}

/// Takes a string that ends in a zero byte, if there is one in UTF-8.
pub fn text(body: &mut Bytes) -> Option<String> {
    let text = std::ffi::CStr::from_bytes_until_nul(body).ok()?.to_str().ok()?.to_owned();
    body.advance(text.len() + 1);
    Some(text)
}

/// The value of a field in the body of an ErrorResponse or a NoticeResponse.
pub fn field(mut body: &[u8], letter: u8) -> Option<&[u8]> {
    loop {
        let field = std::ffi::CStr::from_bytes_until_nul(body).ok()?.to_bytes();
        match field.split_first()? {
            (found, value) if *found == letter => return Some(value),
            _ => body = &body[field.len() + 1..],
        }
    }
}

/// Takes a count and as many values, as DataRow and Bind have them. `None` stands for a null.
pub fn take_values(body: &mut Bytes) -> Option<Vec<Option<Bytes>>> {
    let take = |body: &mut Bytes| match usize::try_from(body.try_get_i32().ok()?) {
        Ok(length) => (length <= body.len()).then(|| Some(body.split_to(length))),
        Err(_) => Some(None),
    };
    (0..body.try_get_u16().ok()?).map(|_| take(body)).collect()
}

/// Re-encodes a count and its values, with some values replaced. Any bytes after the values are kept.
pub fn map_values(body: &Bytes, mut replace: impl FnMut(usize, &[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let mut rest = body.clone();
    let values = take_values(&mut rest)?;
    let mut output = (values.len() as u16).to_be_bytes().to_vec();
    for (index, value) in values.iter().enumerate() {
        let replaced = value.as_ref().and_then(|value| replace(index, value));
        let value = replaced.as_deref().or(value.as_deref());
        output.put_i32(value.map_or(-1, |value| value.len() as i32));
        output.put_slice(value.unwrap_or_default());
    }
    output.put_slice(&rest);
    Some(output)
}

/// A column of a RowDescription.
pub struct Column<'a> {
    /// The column's name, and the bytes of its type, size and modifier.
    pub shape: [&'a [u8]; 2],
    pub is_binary: bool,
}

/// The columns in the body of a RowDescription. After its name, each has table (4 bytes), number (2), type (4), size
/// (2), modifier (4) and format (2).
pub fn columns(body: &[u8]) -> impl Iterator<Item = Column<'_>> {
    let mut rest = body.get(2..).unwrap_or_default();
    std::iter::from_fn(move || {
        let name = rest.split_off(..=rest.iter().position(|byte| *byte == 0)?)?;
        let fields = rest.split_off(..18)?;
        Some(Column { shape: [name, &fields[6..16]], is_binary: fields[17] == 1 })
    })
}

/// The RowDescription of a single column, with its type and size replaced.
pub fn retype(body: &[u8], type_id: u32, size: i16) -> Option<Bytes> {
    let (head, fields) = body.split_last_chunk::<12>()?;
    Some([head, &type_id.to_be_bytes(), &size.to_be_bytes(), &fields[6..]].concat().into())
}

/// From the formats and values of a Bind: a function that tells whether a result column is wanted in the binary format.
pub fn result_formats(binding: &[u8]) -> Option<impl Fn(usize) -> bool> {
    let mut rest = Bytes::copy_from_slice(if binding.is_empty() { &[0; 6] } else { binding });
    let formats = 2 * usize::from(rest.try_get_u16().ok()?);
    (formats <= rest.len()).then(|| rest.advance(formats))?;
    take_values(&mut rest)?;
    let count = rest.try_get_u16().ok()?;
    Some(move |column| rest.get(if count == 1 { 1 } else { 2 * column + 1 }) == Some(&1))
}
