//! The contract of `CertificateAuthority`.

use jaco_core::cluster::certs::{AccountKey, Stage};
use jaco_core::id::Domain;
use jaco_core::ports::CertificateAuthority;
use jaco_core::ports::certificate_authority::Validation;
use jaco_core::ports::certificate_authority::{PlacedOrder, Progress};

use super::wait::until;

/// The fixtures for a CA that accepts every challenge.
pub struct World {
    /// The directory URL of the CA.
    pub directory: String,
    /// A URL at which no CA responds.
    pub nowhere: String,
    /// Well-formed credentials that the CA does not know.
    pub unknown_credentials: Vec<u8>,
}

/// Runs all checks of the contract.
pub async fn suite(authority: &dyn CertificateAuthority, world: &World) {
    let credentials = account_contact_is_optional(authority, world).await;
    an_order_ends_in_a_chain_for_its_domain_and_key(authority, &credentials).await;
    keys_differ(authority);
    unreachable_ca_fails_with_a_reason(authority, world).await;
    unknown_account_is_a_distinct_error(authority, world).await;
}

async fn account_contact_is_optional(
    authority: &dyn CertificateAuthority,
    world: &World,
) -> Vec<u8> {
    let account = |contact: Option<&str>| AccountKey {
        directory: world.directory.clone(),
        contact: contact.map(str::to_owned),
    };
    let with = authority.register(&account(Some("ops@example.com"))).await;
    let without = authority.register(&account(None)).await;
    let with = with.expect("an account with a contact");
    assert_ne!(without.expect("an account without one"), with);
    with
}

async fn an_order_ends_in_a_chain_for_its_domain_and_key(
    authority: &dyn CertificateAuthority,
    credentials: &[u8],
) {
    let domain = Domain::from("contract.test");
    let placed = authority
        .order(credentials, &domain, None, Validation::Http)
        .await;
    let PlacedOrder { url, challenge } = placed.expect("an order");
    let challenge = challenge.expect("the domain needs a challenge");
    let answer = challenge.answer.strip_prefix(&challenge.token);
    assert!(
        answer.is_some_and(|rest| rest.starts_with('.')),
        "{challenge:?}"
    );
    let key = authority.new_key().expect("a key");
    let (chain, leaf) = until("the CA issues", async || {
        let done = authority
            .complete(credentials, &url, &domain, &key, Validation::Http)
            .await;
        match done.expect("the order continues") {
            Progress::Issued { chain, leaf } => Some((chain, leaf)),
            Progress::Pending => None,
        }
    })
    .await;
    assert_eq!(leaf.names, ["contract.test"]);
    assert!(leaf.not_before < leaf.not_after);
    assert!(!leaf.serial.is_empty());
    assert!(chain.starts_with("-----BEGIN CERTIFICATE-----"), "{chain}");
    // Completion resumes from any state of the order, including the final one.
    let again = authority
        .complete(credentials, &url, &domain, &key, Validation::Http)
        .await;
    let Ok(Progress::Issued { leaf: same, .. }) = again else {
        panic!("an issued certificate can be fetched again: {again:?}")
    };
    assert_eq!(same.serial, leaf.serial);
    let offer = authority.renewal(credentials, &chain).await;
    offer.expect("renewal information is returned or reported as unsupported");
    let again = authority
        .order(credentials, &domain, Some(&chain), Validation::Http)
        .await;
    assert_ne!(again.expect("an order for a renewal").url, url);
}

fn keys_differ(authority: &dyn CertificateAuthority) {
    let key = || authority.new_key().expect("a key");
    let (one, other) = (key(), key());
    assert_ne!(one, other);
    assert!(one.contains("PRIVATE KEY"));
}

async fn unreachable_ca_fails_with_a_reason(authority: &dyn CertificateAuthority, world: &World) {
    let account = AccountKey {
        directory: world.nowhere.clone(),
        contact: None,
    };
    let refusal = authority
        .register(&account)
        .await
        .expect_err("the CA is unreachable");
    assert_eq!(refusal.stage, Stage::Order);
    assert!(!refusal.reason.is_empty());
    assert!(!refusal.rate_limited && !refusal.unknown_account);
}

async fn unknown_account_is_a_distinct_error(authority: &dyn CertificateAuthority, world: &World) {
    let domain = Domain::from("contract.test");
    let refusal = authority
        .order(&world.unknown_credentials, &domain, None, Validation::Http)
        .await;
    let refusal = refusal.expect_err("the account is unknown");
    assert!(refusal.unknown_account, "{refusal:?}");
}
