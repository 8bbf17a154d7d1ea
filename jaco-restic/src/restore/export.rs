//! Turns a snapshot into a tar archive.

use super::Restore;
use super::pieces::{self, Piece};
use crate::export::TarStream;
use crate::failure::JobResult;
use crate::parallel;
use crate::tree::first_links;

/// The number of batches that are downloaded at once.
const BATCHES_AHEAD: usize = 4;

impl Restore<'_> {
    pub(crate) fn export(&self, mut archive: TarStream<'_>) -> JobResult<()> {
        let firsts = first_links(&self.entries);
        let members = self.entries.iter().enumerate().map(|(position, entry)| {
            let first = firsts[position];
            (
                entry,
                (first != position).then(|| &*self.entries[first].path),
            )
        });

        let originals = members.clone().filter(|(_, original)| original.is_none());
        let mut batches = pieces::batches(originals.flat_map(|(entry, _)| pieces::pieces(entry)));
        let mut contents = Vec::<Vec<Vec<u8>>>::new().into_iter().flatten();

        for (entry, original) in members {
            archive.begin(entry, original)?;

            let mut missing = original.map_or(entry.chunks.len(), |_| 0);
            while missing > 0 {
                if let Some(chunk) = contents.next() {
                    archive.write(&chunk)?;
                    missing -= 1;
                } else {
                    let ahead = batches.by_ref().take(BATCHES_AHEAD);
                    let downloaded = parallel::map(ahead, |batch| self.download(&batch))?;
                    contents = downloaded.into_iter().flatten();
                }
            }
        }
        archive.finish()
    }

    /// Returns the contents of the pieces in their order.
    fn download(&self, batch: &[Piece<'_>]) -> JobResult<Vec<Vec<u8>>> {
        let mut contents = vec![Vec::new(); batch.len()];

        pieces::download_indexed(self.reader(), batch, |position, data| {
            contents[position] = data;
            Ok(())
        })?;
        Ok(contents)
    }
}
