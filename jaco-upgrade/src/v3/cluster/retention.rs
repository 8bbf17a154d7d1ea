use std::collections::BTreeSet;
use std::iter::successors;
use std::time::Duration;

use super::deployment::{Deployment, RevisionCause};
use super::update::DataStage;
use crate::v3::time::Timestamp;

const KEPT_RELEASES: usize = 5;
const KEPT_ATTEMPTS: usize = 3;
const SERIES_GAP: Duration = Duration::from_secs(3_600);
const KEPT_SERIES: usize = 3;
const KEPT_VERSIONS: usize = 5;

impl Deployment {
    pub(super) fn lasting_revisions(&self) -> BTreeSet<u64> {
        if self.revision().stored_release().is_none() {
            return self.latest_applies().collect();
        }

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
        let mut lasting = BTreeSet::from_iter(self.update().data.map(|data| data.base));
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

    fn latest_applies(&self) -> impl Iterator<Item = u64> {
        let revisions = self.revisions.values().rev();

        revisions
            .filter(|revision| {
                revision.cause() == RevisionCause::Apply && !self.has_failed(revision.number)
            })
            .take(KEPT_RELEASES)
            .map(|revision| revision.number)
    }

    pub(crate) fn undo_points(&self) -> impl Iterator<Item = UndoPoint> {
        self.completed_stages()
            .filter(|point| !point.data.is_restore && self.revisions.contains_key(&point.data.base))
    }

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
                    .update()
                    .data
                    .filter(|data| data.open_stage().is_none())?,
                stored_in: revision.number,
                at: revision.at,
            })
        })
    }
}

pub(crate) struct UndoPoint {
    pub(crate) data: DataStage,
    pub(crate) stored_in: u64,
    pub(crate) at: Timestamp,
}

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
