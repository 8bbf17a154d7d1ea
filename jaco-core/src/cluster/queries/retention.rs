//! Chooses the revisions that stay however many operations and failed attempts follow them.

use std::collections::BTreeSet;
use std::iter::successors;
use std::time::Duration;

use crate::cluster::deployment::Deployment;
use crate::cluster::update::DataStage;
use crate::time::Timestamp;

/// Number of releases that are kept, among those that have served.
const KEPT_RELEASES: usize = 5;
/// Number of a release's earliest snapshots that are kept. The first attempts may do no harm.
const KEPT_ATTEMPTS: usize = 3;
/// The pause after which another attempt begins a new series.
const SERIES_GAP: Duration = Duration::from_secs(3_600);
/// Number of later series whose earliest snapshots are kept too.
const KEPT_SERIES: usize = 3;
/// Number of attempted versions whose first snapshot is kept too.
const KEPT_VERSIONS: usize = 5;

impl Deployment {
    /// Returns the first and the last revision of each kept release, and those with its snapshots.
    pub(crate) fn lasting_revisions(&self) -> BTreeSet<u64> {
        let records = self.releases();
        let served = self.served_releases();
        let current = &records[&self.current];
        let ancestors = successors(current.predecessor, |release| {
            records[served.get(release)?].predecessor
        });
        let versions = successors(current.earlier_code, |release| {
            records[served.get(release)?].earlier_code
        });
        let releases: BTreeSet<u64> = ancestors
            .take(KEPT_RELEASES - 1)
            .chain(versions.take(KEPT_RELEASES - 1))
            .chain(served.keys().rev().take(KEPT_RELEASES).copied())
            .chain([current.release])
            .collect();

        let points = Vec::from_iter(self.undo_points());
        let restores = self.restores();
        let mut lasting = BTreeSet::from_iter(self.update().data.as_ref().map(|data| data.base));
        lasting.insert(self.current);

        for release in releases {
            // The data of a release that never served, such as a canary, counts for the one before.
            let is_own = |number: u64| {
                let record = &records[&number];
                record.release == release
                    || record.predecessor == Some(release) && !served.contains_key(&record.release)
            };
            let own = Vec::from_iter(points.iter().rev().filter(|point| is_own(point.data.base)));

            lasting.insert(release);
            lasting.extend(served.get(&release));
            lasting.extend(restores.iter().rfind(|number| is_own(**number)));
            for point in kept_points(&own, &restores)
                .into_iter()
                .chain(self.first_attempts(&own))
            {
                lasting.extend([point.data.base, point.stored_in]);
            }
        }
        lasting
    }

    /// Returns the snapshot from before the first attempt at each of the latest sets of images.
    fn first_attempts<'a>(&self, points: &[&'a UndoPoint]) -> Vec<&'a UndoPoint> {
        let images = |point: &UndoPoint| -> Vec<String> {
            let services = self.revisions[&point.stored_in].spec.services.values();
            services
                .map(|service| service.container.reference())
                .collect()
        };

        points
            .chunk_by(|earlier, later| images(earlier) == images(later))
            .rev()
            .take(KEPT_VERSIONS)
            .map(|attempts| attempts[0])
            .collect()
    }

    /// Returns the complete snapshots whose revisions are still kept, newest first.
    pub(crate) fn undo_points(&self) -> impl Iterator<Item = UndoPoint> {
        self.completed_stages()
            .filter(|point| !point.data.is_restore && self.revisions.contains_key(&point.data.base))
    }

    /// Returns the revisions in which `jaco rollback --data` has completed.
    pub(crate) fn restores(&self) -> BTreeSet<u64> {
        self.completed_stages()
            .filter(|point| point.data.is_restore)
            .map(|point| point.stored_in)
            .collect()
    }

    fn completed_stages(&self) -> impl Iterator<Item = UndoPoint> {
        self.revisions.values().rev().filter_map(|revision| {
            Some(UndoPoint {
                data: revision
                    .update
                    .data
                    .clone()
                    .filter(|data| data.open_stage().is_none())?,
                stored_in: revision.number,
                at: revision.at,
            })
        })
    }
}

/// The data from before an update.
pub(crate) struct UndoPoint {
    pub(crate) data: DataStage,
    /// The revision in which the snapshot completed: the update, or an operation right after it.
    pub(crate) stored_in: u64,
    /// The time of that revision.
    pub(crate) at: Timestamp,
}

/// Chooses among the snapshots of one release, which are ordered from the oldest.
fn kept_points<'a>(points: &[&'a UndoPoint], restores: &BTreeSet<u64>) -> Vec<&'a UndoPoint> {
    let mut series = points.chunk_by(|earlier, later| {
        later.at.since(earlier.at) < SERIES_GAP
            && restores
                .range(earlier.stored_in..later.stored_in)
                .next()
                .is_none()
    });
    let first = series.next();

    series
        .rev()
        .take(KEPT_SERIES)
        .chain(first)
        .flat_map(|attempts| attempts.iter().take(KEPT_ATTEMPTS).chain(attempts.last()))
        .copied()
        .collect()
}
