//! Self-signed certificates from `openssl`, as an operator would import them.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// The `-newkey` argument for an ECDSA key.
pub const EC: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
/// The `-newkey` argument for an RSA key.
pub const RSA: &str = "rsa:2048";

/// Writes `<file>.pem` and `<file>.key` for these DNS names. The serial number is always 1.
pub fn self_signed(directory: &Path, file: &str, key: &str, names: &[&str]) -> Result<()> {
    let names: Vec<String> = names.iter().map(|name| format!("DNS:{name}")).collect();
    let arguments = format!(
        "req -x509 -nodes -days 365 -set_serial 1 -subj /CN={file} -newkey {key} \
         -keyout {file}.key -out {file}.pem -addext subjectAltName={}",
        names.join(",")
    );
    let mut openssl = Command::new("openssl");
    openssl.current_dir(directory).args(arguments.split(' '));
    let output = openssl.output().context("cannot run openssl")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "openssl: {stderr}");
    Ok(())
}
