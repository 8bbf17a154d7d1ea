//! Extended attributes, which include ACLs and the capabilities of files.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{self, XattrFlags};
use rustix::io::Errno;

/// The attributes that belong to a host, or that the kernel derives from others.
const LOCAL_ATTRIBUTES: [&str; 5] = [
    "security.selinux",
    "security.ima",
    "security.evm",
    "trusted.SGI_ACL_FILE",
    "trusted.SGI_ACL_DEFAULT",
];

/// The sizes of a value, or of a list of names.
const USUAL_BYTES: usize = 512;
const MAX_BYTES: usize = 64 << 10;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Attribute {
    pub(crate) name: OsString,
    pub(crate) value: Vec<u8>,
}

impl Attribute {
    /// Returns true if the attribute is copied.
    pub(crate) fn is_portable(&self) -> bool {
        !LOCAL_ATTRIBUTES.iter().any(|name| self.name == *name)
    }
}

/// Returns the attributes of a path, without following a symbolic link.
pub(crate) fn of_path(path: &Path) -> io::Result<Vec<Attribute>> {
    read_all(
        |buffer| fs::llistxattr(path, buffer),
        |name, buffer| fs::lgetxattr(path, name, buffer),
    )
}

pub(crate) fn of_file(file: &File) -> io::Result<Vec<Attribute>> {
    read_all(
        |buffer| fs::flistxattr(file, buffer),
        |name, buffer| fs::fgetxattr(file, name, buffer),
    )
}

/// Sets the attributes that the file system accepts. The verification reports the others.
pub(crate) fn set(path: &Path, attributes: &[Attribute]) {
    for Attribute { name, value } in attributes {
        let _ = fs::lsetxattr(path, name, value, XattrFlags::empty());
    }
}

/// Removes the attributes that can be removed. The verification reports the others.
pub(crate) fn clear(path: &Path) {
    for attribute in of_path(path).unwrap_or_default() {
        let _ = fs::lremovexattr(path, &attribute.name);
    }
}

fn read_all(
    list: impl Fn(&mut [u8]) -> Result<usize, Errno>,
    get: impl Fn(&OsStr, &mut [u8]) -> Result<usize, Errno>,
) -> io::Result<Vec<Attribute>> {
    let names = match read_bytes(list) {
        Err(Errno::NOTSUP) => return Ok(Vec::new()),
        names => names?,
    };

    let mut attributes = Vec::new();
    for name in names
        .split(|byte| *byte == 0)
        .filter(|name| !name.is_empty())
    {
        let name = OsStr::from_bytes(name);
        match read_bytes(|buffer| get(name, buffer)) {
            Err(Errno::NODATA) => {}
            value => attributes.push(Attribute {
                name: name.to_owned(),
                value: value?,
            }),
        }
    }

    attributes.retain(Attribute::is_portable);
    attributes.sort();
    Ok(attributes)
}

/// Runs a call with a small buffer, and if necessary with the largest that the kernel fills.
fn read_bytes(call: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> Result<Vec<u8>, Errno> {
    let read = |buffer: &mut [u8]| {
        let length = call(buffer)?;
        Ok(buffer[..length].to_vec())
    };

    match read(&mut [0; USUAL_BYTES]) {
        Err(Errno::RANGE) => read(&mut vec![0; MAX_BYTES]),
        bytes => bytes,
    }
}
