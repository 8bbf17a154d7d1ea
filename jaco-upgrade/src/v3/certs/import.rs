use crate::v3::cluster::cert_names::name_covers;
use crate::v3::cluster::certs::ImportedCertificate;
use crate::v3::cluster::state::ClusterState;
use crate::v3::id::Domain;

pub fn covering<'a>(
    state: &'a ClusterState,
    domain: &Domain,
) -> Option<(&'a Domain, &'a ImportedCertificate)> {
    let matching = names(state).filter(|(name, _)| name_covers(name, domain));
    matching.min_by_key(|(name, _)| *name != domain)
}

pub(crate) fn names(state: &ClusterState) -> impl Iterator<Item = (&Domain, &ImportedCertificate)> {
    let certificates = state.imported_certs.iter();
    certificates.flat_map(|it| it.names.iter().map(move |name| (name, it)))
}
