//! Parses `benches/parity/allowed.md`: the intended differences, and the keys that cannot be
//! compared.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::Difference;

/// The path of the list, relative to this package.
const PAGE: &str = "parity/allowed.md";

/// One intended difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// A field path, in which one `*` is a wildcard.
    pub field: String,
    /// The affected service as `topic/service`, or `all`.
    pub place: String,
}

/// The two tables of the list.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    /// The intended differences.
    pub differences: Vec<Row>,
    /// Honoured keys that no test file can use.
    pub untested: Vec<String>,
}

impl Listed {
    /// Reads the list.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read or a row has no reason.
    pub fn read() -> Result<Self> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE);
        let page = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        Self::parse(&page)
    }

    fn parse(page: &str) -> Result<Self> {
        let mut listed = Self::default();
        for line in page.lines().filter(|line| line.starts_with("| `")) {
            let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
            let reason = cells.last().copied().unwrap_or_default();
            ensure!(!reason.is_empty(), "row without a reason: {line}");
            let name = cells[0].trim_matches('`').to_owned();
            match cells[..] {
                [_, place, _] => listed.differences.push(Row {
                    field: name,
                    place: place.trim_matches('`').to_owned(),
                }),
                [_, _] => listed.untested.push(name),
                _ => anyhow::bail!("row must have two or three cells: {line}"),
            }
        }
        Ok(listed)
    }
}

impl Row {
    /// Returns true if this row allows the difference.
    pub fn covers(&self, difference: &Difference) -> bool {
        (self.place == "all" || self.place == difference.place)
            && match self.field.split_once('*') {
                None => self.field == difference.field,
                Some((before, after)) => {
                    let field = &difference.field;
                    field.len() >= before.len() + after.len()
                        && field.starts_with(before)
                        && field.ends_with(after)
                }
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_parses() {
        let listed = Listed::read().unwrap();
        assert!(!listed.differences.is_empty());
        assert!(!listed.untested.is_empty());
    }

    #[test]
    fn row_without_a_reason_is_rejected() {
        assert!(Listed::parse("| `a` | all | because |\n| `k` | unknown there |").is_ok());
        assert!(Listed::parse("| `a` | all |  |").is_err());
    }

    #[test]
    fn star_is_a_wildcard() {
        let row = |field: &str, place: &str| Row {
            field: field.to_owned(),
            place: place.to_owned(),
        };
        let difference = Difference {
            place: "a/web".to_owned(),
            field: "Config.Labels.x".to_owned(),
            theirs: None,
            ours: None,
        };
        assert!(row("Config.Labels.*", "all").covers(&difference));
        assert!(row("Config.*.x", "a/web").covers(&difference));
        assert!(!row("Config.*.y", "a/web").covers(&difference));
        assert!(!row("Config.Labels.*", "a/db").covers(&difference));
    }
}
