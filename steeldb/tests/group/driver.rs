//! A connection that sends single messages of the extended protocol, in ways that `psql` does not.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

pub struct Driver(UnixStream);

impl Driver {
    pub fn connect(socket: &Path) -> Self {
        let mut driver = Self(UnixStream::connect(socket).unwrap());
        driver.0.write_all(b"\0\0\0\x09\0\x03\0\0\0").unwrap();
        driver.answers();
        driver
    }

    pub fn query(&mut self, sql: &str) -> String {
        self.send(b'Q', &format!("{sql}\0")).answers()
    }

    pub fn parse(&mut self, sql: &str) -> &mut Self {
        self.send(b'P', &format!("\0{sql}\0\0\0"))
    }

    pub fn describe(&mut self) -> &mut Self {
        self.send(b'D', "S\0")
    }

    /// Without parameters, to the portal `p`.
    pub fn bind(&mut self) -> &mut Self {
        self.send(b'B', "p\0\0\0\0\0\0\0\0")
    }

    pub fn fetch_one(&mut self) -> &mut Self {
        self.send(b'E', "p\0\0\0\0\x01")
    }

    pub fn sync(&mut self) -> String {
        self.send(b'S', "").answers()
    }

    fn send(&mut self, kind: u8, body: &str) -> &mut Self {
        self.0.write_all(&[&[kind][..], &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat()).unwrap();
        self
    }

    /// The types of the messages before ReadyForQuery, with its SQLSTATE for an error.
    fn answers(&mut self) -> String {
        let mut answers = Vec::new();
        loop {
            let mut head = [0; 5];
            self.0.read_exact(&mut head).unwrap();
            let [kind, length @ ..] = head;
            let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
            self.0.read_exact(&mut body).unwrap();
            match kind {
                b'Z' => return String::from_utf8(answers.join(&b' ')).unwrap(),
                b'E' => answers.extend(body.split(|it| *it == 0).find_map(|it| it.strip_prefix(b"C")).map(Vec::from)),
                _ => answers.push(vec![kind]),
            }
        }
    }
}
