//! A connection that sends single messages of the extended protocol, in ways that `psql` does not.

use std::collections::HashMap;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use crate::support::TIMEOUT;

pub struct Driver {
    stream: UnixStream,
    /// The answers to its first message, and the key to cancel its statements.
    pub greeting: String,
    key: Vec<u8>,
    /// The body of the last error.
    pub error: String,
    /// That of the last message of each other type.
    pub last: HashMap<u8, Vec<u8>>,
}

impl Driver {
    /// Each name and value of the settings ends in a zero byte.
    pub fn connect(socket: &Path, settings: &str) -> Self {
        let stream = UnixStream::connect(socket).unwrap();
        let mut driver =
            Self { stream, greeting: String::new(), key: Vec::new(), error: String::new(), last: HashMap::new() };
        let length = (settings.len() as u32 + 9).to_be_bytes();
        driver.stream.write_all(&[&length[..], b"\0\x03\0\0", settings.as_bytes(), b"\0"].concat()).unwrap();
        driver.stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        driver.stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        driver.greeting = driver.answers();
        driver
    }

    pub fn cancel(&self, socket: &Path) {
        UnixStream::connect(socket)
            .unwrap()
            .write_all(&[&[0, 0, 0, 16, 4, 210, 22, 46][..], &self.key].concat())
            .unwrap();
    }

    /// For a statement of which nothing shows that it has begun.
    pub fn cancel_until_answered(&mut self, socket: &Path) -> String {
        self.stream.set_read_timeout(Some(std::time::Duration::from_secs(2))).unwrap();
        let answers = (0..60).find_map(|_| {
            self.cancel(socket);
            Some(self.answers()).filter(|answers| !answers.is_empty())
        });
        self.stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        answers.unwrap_or_default()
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

    /// The answers up to one of this type.
    pub fn flush(&mut self, last: u8) -> String {
        self.send(b'H', "").answers_until(last)
    }

    pub fn send(&mut self, kind: u8, body: &str) -> &mut Self {
        self.stream
            .write_all(&[&[kind][..], &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat())
            .unwrap();
        self
    }

    /// The types of the messages before ReadyForQuery or the end, with its SQLSTATE for an error.
    pub fn answers(&mut self) -> String {
        self.answers_until(b'Z')
    }

    fn answers_until(&mut self, last: u8) -> String {
        let (mut answers, mut head) = (Vec::new(), [0; 5]);
        while ![last, b'Z'].contains(&head[0]) {
            if let Err(error) = self.stream.read_exact(&mut head) {
                // Silence must not pass for the end of the connection. Only a cancellation expects some.
                let is_silent = error.kind() == ErrorKind::WouldBlock;
                assert!(!is_silent || self.stream.read_timeout().unwrap() < Some(TIMEOUT), "no answer in time");
                break;
            }
            let [kind, length @ ..] = head;
            let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
            self.stream.read_exact(&mut body).unwrap();
            match kind {
                b'Z' => {}
                b'K' => self.key = body,
                b'E' => {
                    answers.extend(body.split(|it| *it == 0).find_map(|it| it.strip_prefix(b"C")).map(Vec::from));
                    self.error = String::from_utf8(body).unwrap();
                }
                _ => {
                    answers.push(vec![kind]);
                    self.last.insert(kind, body);
                }
            }
        }
        String::from_utf8(answers.join(&b' ')).unwrap()
    }
}
