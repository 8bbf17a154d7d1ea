//! Implements the ports of the commands with the real adapters.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_adapters::release;
use jaco_adapters::seal::{self, AesSealer};
use jaco_cli::ports::{CheckDecryption, CliPorts};
use jaco_core::ports::Keyring;
use jaco_core::ports::container_runtime::Archive;

pub(super) struct CliAdapters;

#[async_trait(?Send)]
impl CliPorts for CliAdapters {
    async fn fetch(&self, url: &str, max_bytes: usize) -> anyhow::Result<Vec<u8>> {
        Ok(release::fetch(url, max_bytes).await?)
    }

    fn verify(&self, key: &str, bytes: &[u8], signature: &[u8]) -> anyhow::Result<()> {
        Ok(release::verify(key, bytes, signature)?)
    }

    fn is_sealed(&self, start: &[u8]) -> bool {
        seal::archive::is_sealed(start)
    }

    fn open_archive(
        &self,
        state_keys: &[[u8; 32]],
        archive: Box<dyn Archive>,
    ) -> (Box<dyn Archive>, CheckDecryption) {
        let sealer = AesSealer::new(&state_keys[0]);
        sealer.use_keys(&state_keys[0], &state_keys[1..]);

        let (archive, status) = seal::archive::open(Arc::new(sealer), Box::new(|_| true), archive);
        (archive, Box::new(move || status.check()))
    }

    #[cfg(target_os = "linux")]
    fn folder_sender(&self) -> Option<std::path::PathBuf> {
        std::env::current_exe().ok()
    }

    #[cfg(target_os = "linux")]
    fn daemon(&self) -> &dyn jaco_cli::ports::InstalledDaemon {
        &crate::daemon::installed::DaemonFiles
    }
}
