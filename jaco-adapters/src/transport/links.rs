//! A netlink connection and error conversions for the kernel's links, addresses and routes.

use std::io;
use std::net::IpAddr;

use futures::TryStreamExt;
use jaco_core::ports::HostError;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};
use rtnetlink::{Error, Handle};
use tokio::task::AbortHandle;

/// A netlink connection, which is closed on drop.
pub(crate) struct Links {
    pub(crate) handle: Handle,
    connection: AbortHandle,
}

impl Drop for Links {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

impl Links {
    pub(crate) fn open() -> Result<Self, HostError> {
        let (connection, handle, _) = rtnetlink::new_connection().map_err(|e| io_failed(&e))?;
        let connection = tokio::spawn(connection).abort_handle();
        Ok(Self { handle, connection })
    }

    /// Returns the index of an interface, or `None` if it does not exist.
    pub(crate) async fn index(&self, name: &str) -> Result<Option<u32>, HostError> {
        Ok(self.find(name).await?.map(|link| link.header.index))
    }

    /// Returns the index of an interface. Fails if it does not exist.
    pub(crate) async fn existing(&self, name: &str) -> Result<u32, HostError> {
        Ok(self.link(name).await?.header.index)
    }

    /// Returns an interface. Fails if it does not exist.
    pub(crate) async fn link(&self, name: &str) -> Result<LinkMessage, HostError> {
        let missing = || HostError::Failed(format!("interface {name} does not exist"));
        self.find(name).await?.ok_or_else(missing)
    }

    /// Deletes an interface. Succeeds if it does not exist.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), HostError> {
        let Some(index) = self.index(name).await? else {
            return Ok(());
        };

        match self.handle.link().del(index).execute().await {
            Err(error) if code(&error) == Some(nix::libc::ENODEV) => Ok(()),
            done => done.map_err(|error| failed(&error)),
        }
    }

    async fn find(&self, name: &str) -> Result<Option<LinkMessage>, HostError> {
        let mut found = self.handle.link().get().match_name(name).execute();
        match found.try_next().await {
            Err(error) if code(&error) == Some(nix::libc::ENODEV) => Ok(None),
            found => found.map_err(|error| failed(&error)),
        }
    }
}

/// Returns the MTU of an interface.
pub(crate) fn mtu(link: &LinkMessage) -> Option<u32> {
    let mut attributes = link.attributes.iter();
    attributes.find_map(|attribute| match attribute {
        LinkAttribute::Mtu(mtu) => Some(*mtu),
        _ => None,
    })
}

/// Returns the interface's own address. On a point-to-point link, that is `Local`, not `Address`.
pub(crate) fn own_address(attributes: &[AddressAttribute]) -> Option<IpAddr> {
    let local = attributes.iter().find_map(|attribute| match attribute {
        AddressAttribute::Local(address) => Some(*address),
        _ => None,
    });
    let any = attributes.iter().find_map(|attribute| match attribute {
        AddressAttribute::Address(address) => Some(*address),
        _ => None,
    });
    local.or(any)
}

/// Returns true for the form of a floating address: deprecated, expiring and without a network.
pub(crate) fn is_floating(assigned: &AddressMessage) -> bool {
    let header = &assigned.header;
    let bits = if header.family == AddressFamily::Inet {
        32
    } else {
        128
    };
    let is_lease = |attribute: &AddressAttribute| match attribute {
        AddressAttribute::CacheInfo(times) => times.ifa_preferred == 0 && times.ifa_valid <= 60,
        _ => false,
    };

    header.prefix_len == bits && assigned.attributes.iter().any(is_lease)
}

/// Returns the errno, if the error came from the kernel.
pub(crate) fn code(error: &Error) -> Option<i32> {
    match error {
        Error::NetlinkError(message) => message.to_io().raw_os_error(),
        _ => None,
    }
}

pub(crate) fn failed(error: &Error) -> HostError {
    match error {
        Error::NetlinkError(message) => io_failed(&message.to_io()),
        other => HostError::Failed(other.to_string()),
    }
}

/// Converts an I/O error, distinguishing a missing capability from other failures.
pub(crate) fn io_failed(error: &io::Error) -> HostError {
    match error.kind() {
        io::ErrorKind::PermissionDenied => HostError::Unavailable(error.to_string()),
        _ => HostError::Failed(error.to_string()),
    }
}
