use std::fmt;

pub(super) const VARIABLES_PREFIX: &str = "variables/";
const RECORD_PREFIX: &str = "record/";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKey<'a> {
    Shared(&'a str),
    Variables(&'a str),
    Record { kind: &'a str, name: &'a str },
}

impl<'a> FileKey<'a> {
    pub(crate) fn of(key: &'a str) -> Self {
        if let Some(deployment) = key.strip_prefix(VARIABLES_PREFIX) {
            return Self::Variables(deployment);
        }

        key.strip_prefix(RECORD_PREFIX)
            .and_then(|rest| rest.split_once('/'))
            .map_or(Self::Shared(key), |(kind, name)| Self::Record {
                kind,
                name,
            })
    }
}

impl fmt::Display for FileKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shared(key) => f.write_str(key),
            Self::Variables(deployment) => write!(f, "{VARIABLES_PREFIX}{deployment}"),
            Self::Record { kind, name } => write!(f, "{RECORD_PREFIX}{kind}/{name}"),
        }
    }
}
