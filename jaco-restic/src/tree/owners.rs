//! Translates owners between hosts whose engines remap user IDs differently (`userns-remap`).

use std::fmt;

use super::{Attribute, Entry};

/// The number of IDs that a container has.
const RANGE: u32 = 65_536;

/// The layout of an ACL: a version, and then entries with a tag, permissions and an ID.
const ACL_HEADER_BYTES: usize = 4;
const ACL_ENTRY_BYTES: usize = 8;
const ACL_USER: u8 = 2;
const ACL_GROUP: u8 = 8;

/// The layout of capabilities: revision 3 is revision 2 followed by the ID of the root user.
const CAPABILITY_REVISION_OFFSET: usize = 3;
const CAPABILITY_V2_BYTES: usize = 20;

/// The IDs that the containers' root has on a host. Both are zero without `userns-remap`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct RootIds {
    uid: u32,
    gid: u32,
}

impl RootIds {
    /// Parses text of the form `<uid>.<gid>`.
    pub fn parse(text: &str) -> Option<Self> {
        let (uid, gid) = text.split_once('.')?;

        Some(Self {
            uid: uid.parse().ok()?,
            gid: gid.parse().ok()?,
        })
    }

    /// Returns the IDs on this host of an owner that containers see.
    pub(crate) fn on_host(self, (uid, gid): (u32, u32)) -> (u32, u32) {
        (shift(uid, 0, self.uid), shift(gid, 0, self.gid))
    }

    /// Changes an entry from this host so that containers on `target` see the same owners.
    pub(crate) fn translate(self, target: Self, entry: &mut Entry) {
        entry.stat.uid = shift(entry.stat.uid, self.uid, target.uid);
        entry.stat.gid = shift(entry.stat.gid, self.gid, target.gid);

        for Attribute { name, value } in &mut entry.attributes {
            match name.to_str() {
                Some("system.posix_acl_access" | "system.posix_acl_default") => {
                    self.translate_acl(target, value);
                }
                Some("security.capability") => self.translate_capabilities(target, value),
                _ => {}
            }
        }
    }

    fn translate_acl(self, target: Self, acl: &mut [u8]) {
        let entries = acl.get_mut(ACL_HEADER_BYTES..).unwrap_or_default();
        for [tag, _, _, _, id @ ..] in entries.as_chunks_mut::<ACL_ENTRY_BYTES>().0 {
            let shifted = match *tag {
                ACL_USER => shift(u32::from_le_bytes(*id), self.uid, target.uid),
                ACL_GROUP => shift(u32::from_le_bytes(*id), self.gid, target.gid),
                _ => continue,
            };
            *id = shifted.to_le_bytes();
        }
    }

    fn translate_capabilities(self, target: Self, value: &mut Vec<u8>) {
        let Some(Ok(root)) = value.get(CAPABILITY_V2_BYTES..).map(TryInto::try_into) else {
            return;
        };

        value.truncate(CAPABILITY_V2_BYTES);
        match shift(u32::from_le_bytes(root), self.uid, target.uid) {
            0 => value[CAPABILITY_REVISION_OFFSET] = 2,
            root => value.extend(root.to_le_bytes()),
        }
    }
}

impl fmt::Display for RootIds {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.uid, self.gid)
    }
}

/// Moves an ID from the range that starts at `from` to the one at `to`. Other IDs stay.
fn shift(id: u32, from: u32, to: u32) -> u32 {
    let in_container = id.checked_sub(from).filter(|offset| *offset < RANGE);
    in_container.map_or(id, |offset| to.saturating_add(offset))
}
