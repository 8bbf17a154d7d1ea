//! The calls of the worker that copies volumes to the files of a repository.

use serde::{Deserialize, Serialize};

/// An operation on the files of a store. Paths start with `<deployment>/<volume>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileCall {
    /// Lists the files below a folder, at any depth. A missing folder is empty.
    List(String),
    /// Lists the folders in a folder, or at the top of the store if the path is empty.
    Folders(String),
    /// Reads a file, or the given offset and length of it.
    Read(String, Option<(u64, u32)>),
    /// Writes a file durably, and either completely or not at all.
    Write(String),
    /// Removes a file if it exists.
    Remove(String),
}

impl FileCall {
    /// Returns the path, unless it could lead out of the store.
    pub fn path(&self) -> Option<&str> {
        let (Self::List(path)
        | Self::Folders(path)
        | Self::Read(path, _)
        | Self::Write(path)
        | Self::Remove(path)) = self;
        let is_plain = |name: &str| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && (name.chars()).all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
        };
        let is_top = matches!(self, Self::Folders(_)) && path.is_empty();
        (is_top || path.split('/').all(is_plain)).then_some(path)
    }

    /// Returns the deployment and the volume of the repository that the path is in.
    pub fn repository(&self) -> Option<(&str, &str)> {
        let mut names = self.path()?.split('/');
        names.next().zip(names.next())
    }

    /// Returns true if the call changes a file.
    pub fn is_change(&self) -> bool {
        matches!(self, Self::Write(_) | Self::Remove(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_inside_the_store() {
        let call = |path: &str| FileCall::Write(path.to_owned());
        assert_eq!(
            call("shop/db/data/ab/ab12").repository(),
            Some(("shop", "db"))
        );
        for path in [
            "",
            "/etc",
            "shop/../raft",
            "shop//db",
            "shop/.db",
            "shop/db/a b",
        ] {
            assert_eq!(call(path).path(), None, "{path}");
        }
    }
}
