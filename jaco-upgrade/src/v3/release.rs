use std::fmt;
use std::str::FromStr;

use crate::v3::error::{Error, ErrorCode};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version([u32; 3]);

impl Version {
    pub(crate) const fn new(major: u32, minor: u32, patch: u32) -> Self {
        Self([major, minor, patch])
    }
}

impl FromStr for Version {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let numbers = text.split('.').filter_map(|part| part.parse().ok());
        let numbers: Vec<u32> = numbers.collect();
        let version = numbers.try_into().ok().map(Self);
        // Accept only the canonical spelling.
        let version = version.filter(|version| version.to_string() == text);
        version.ok_or_else(|| invalid(format!("\"{text}\" is not a version such as 1.2.3")))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(f, "{major}.{minor}.{patch}")
    }
}

fn invalid(message: String) -> Error {
    Error::new(ErrorCode::ValidationFailed, message).with("field", "--url")
}
