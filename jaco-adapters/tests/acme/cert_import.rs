//! Tests of reading the files that `jaco cert import` sends.

use std::fs;
use std::process::Command;

use jaco_adapters::acme::read_certificate;
use jaco_adapters::transport::pki::missing_issuer;
use jaco_core::ingress::certs::import::{ImportError, MAX_PEM_BYTES};
use jaco_testkit::certificates::{EC, RSA, self_signed};

/// Returns a chain, its PKCS #8 key, and that key converted with these `openssl pkey` arguments.
fn files(key: &str, conversion: &str) -> [String; 3] {
    let directory = tempfile::tempdir().unwrap();
    self_signed(directory.path(), "own", key, &["A.test", "*.b.test"]).unwrap();
    let arguments = format!("pkey -in own.key -out other.key {conversion}");
    let mut openssl = Command::new("openssl");
    openssl.current_dir(&directory).args(arguments.split(' '));
    assert!(openssl.status().unwrap().success());
    let read = |name| fs::read_to_string(directory.path().join(name)).unwrap();
    ["own.pem", "own.key", "other.key"].map(read)
}

#[test]
fn rsa_and_ec_keys_are_read_in_both_formats() {
    for kind in [RSA, EC, "ec -pkeyopt ec_paramgen_curve:P-384"] {
        let [chain, pkcs8, traditional] = files(kind, "-traditional");
        for key in [pkcs8, traditional] {
            let (stored, leaf) = read_certificate(&chain, &key).unwrap();
            assert_eq!(stored, chain);
            assert_eq!(leaf.names, ["a.test", "*.b.test"]);
        }
    }
}

#[test]
fn key_in_the_chain_file_is_not_stored() {
    let [chain, key, _] = files(EC, "-traditional");
    let [intermediate, ..] = files(EC, "-traditional");
    let combined = format!("comment\n{key}{chain}{intermediate}").replace('\n', "\r\n");
    let (stored, _) = read_certificate(&combined, &combined).unwrap();
    assert_eq!(stored, chain + &intermediate);
}

#[test]
fn unusable_files_are_rejected_with_their_reason() {
    let [chain, key, encrypted] = files(EC, "-aes128 -passout pass:word");
    let [weak_chain, weak_key, _] = files("rsa:1024", "-traditional");
    let [other_chain, other_key, _] = files(EC, "-traditional");
    let garbage = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let padding = "\n".repeat(MAX_PEM_BYTES);
    for (chain, key, expected) in [
        (&chain, &other_key, ImportError::KeyMismatch),
        (&(other_chain + &chain), &key, ImportError::KeyMismatch),
        (&key, &chain, ImportError::ChainNotPem),
        (&String::new(), &key, ImportError::ChainNotPem),
        (&(chain.clone() + garbage), &key, ImportError::ChainNotPem),
        (&chain, &chain, ImportError::KeyNotPem),
        (&chain, &encrypted, ImportError::KeyNotPem),
        (&weak_chain, &weak_key, ImportError::UnsupportedKey),
        (
            &(chain.clone() + &padding),
            &key,
            ImportError::TooLarge("chain"),
        ),
        (
            &chain,
            &(key.clone() + &padding),
            ImportError::TooLarge("key"),
        ),
    ] {
        assert_eq!(read_certificate(chain, key), Err(expected));
    }
}

#[test]
fn files_without_a_final_newline_can_be_joined() {
    let [chain, key, _] = files(EC, "-traditional");
    let [intermediate, ..] = files(EC, "-traditional");
    let joined = format!("{}{}{key}", chain.trim_end(), intermediate.trim_end());

    let (stored, _) = read_certificate(&joined, &joined).unwrap();
    assert_eq!(stored, format!("{chain}{intermediate}"));

    let damaged = format!("{chain} x{intermediate}");
    assert_eq!(
        read_certificate(&damaged, &key),
        Err(ImportError::ChainNotPem)
    );
}

#[test]
fn missing_issuer_is_named() {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut authority = rcgen::CertificateParams::default();
    authority
        .distinguished_name
        .push(rcgen::DnType::CommonName, "Shop CA");
    let root = authority.self_signed(&key).unwrap().pem();
    let issuer = rcgen::Issuer::new(authority, &key);
    let leaf = rcgen::CertificateParams::default()
        .signed_by(&key, &issuer)
        .unwrap()
        .pem();

    assert_eq!(missing_issuer(&leaf).unwrap(), "CN=Shop CA");
    assert_eq!(missing_issuer(&(leaf + &root)), None);
}
