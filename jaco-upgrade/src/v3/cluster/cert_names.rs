use crate::v3::id::{Domain, is_dns_label, wildcard_of};

pub(crate) fn is_host_name(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(|label| is_dns_label(label, 63))
}

pub(crate) fn name_covers(name: &Domain, domain: &Domain) -> bool {
    let is_wildcard = name.as_str().starts_with("*.");
    name == domain || is_wildcard && wildcard_of(domain.as_str()).as_deref() == Some(name.as_str())
}
