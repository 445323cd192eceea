//! A process whose costs are measured.

use std::str::FromStr;

/// A process by a name of the caller's choice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedProcess {
    /// The name.
    pub name: String,
    /// Its number in the system.
    pub pid: u32,
}

impl FromStr for NamedProcess {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, pid) =
            text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("not of the form NAME=PID")?;
        let pid = pid.parse().map_err(|_| format!("`{pid}` is not the number of a process"))?;
        Ok(Self { name: name.to_owned(), pid })
    }
}
