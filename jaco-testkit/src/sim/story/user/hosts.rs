//! The events of a story that happen outside JACO: on the hosts, and in the registry.

use std::time::Duration;

use jaco_core::images::contents::digest_of;
use jaco_core::ports::ContainerRuntime;
use tokio::time::sleep;

use super::survey;
use crate::fakes::Behaviour;
use crate::sim::cluster::SimCluster;
use crate::sim::story::app::files::AppFiles;
use crate::sim::story::app::state::StoryApp;
use crate::sim::story::script::action::HostEvent;
use crate::sim::story::script::words::{ProjectFeature, Quality};
use crate::sim::story::transcript::StepOutput;
use crate::sim::world::host::CrashKind;

const POWER_LOSS: CrashKind = CrashKind::Power { keeps_names: true };
const REBOOT_TIME: Duration = Duration::from_secs(3);
const UNTIL_SWITCHED_ON: Duration = Duration::from_secs(86_400);

pub(super) async fn cause(cluster: &SimCluster, app: &StoryApp, event: HostEvent) -> StepOutput {
    let host = |number: u32| &cluster.hosts[number as usize - 1];
    let mut output = StepOutput::default();

    match event {
        HostEvent::PowerOff(number) => {
            output.predicts_outage = survey::predicts_outage(cluster, host(number)).await;
            host(number).crash(POWER_LOSS, UNTIL_SWITCHED_ON);
        }
        HostEvent::PowerOn => {
            for host in &cluster.hosts {
                host.faults.lock().down_until = None;
            }
            sleep(REBOOT_TIME).await;
        }
        HostEvent::KillDaemon(number) => host(number).crash(CrashKind::Daemon, REBOOT_TIME),
        HostEvent::KillContainer(role) => {
            if let Some(container) = app.lock().find(role, false) {
                container.exit(137);
            }
        }
        HostEvent::BusyVolumes => {
            for host in &cluster.hosts {
                host.faults.lock().has_busy_volumes = true;
            }
        }
        HostEvent::Recover(number) => {
            let survivor = host(number);
            for lost in cluster
                .hosts
                .iter()
                .filter(|other| other.name != survivor.name)
            {
                lost.crash(POWER_LOSS, UNTIL_SWITCHED_ON);
            }

            survivor.crash(CrashKind::Daemon, REBOOT_TIME);
            cluster.group.lock().recover(survivor);
            survivor.faults.lock().down_until = None;
            sleep(REBOOT_TIME).await;
        }
        HostEvent::OldDisk(number) => {
            app.lock().revert_disk(host(number));
            host(number).crash(POWER_LOSS, REBOOT_TIME);
        }
    }
    output
}

/// Puts an image into the registry, of which each engine has a copy.
pub(super) fn publish(cluster: &SimCluster, image: &str) {
    for host in &cluster.hosts {
        host.machine.runtime.publish(image, Behaviour::Runs);
    }
}

/// Builds the image of a release, and publishes it unless the user pushes it to the nodes.
pub(super) async fn build(cluster: &SimCluster, app: &StoryApp, files: &AppFiles<'_>) {
    let release = files.checkout.release;
    let image = files.image();
    if release.quality == Quality::Unpublished {
        return;
    }
    if !files.features.contains(&ProjectFeature::Build) {
        publish(cluster, &image);
    }

    let mut names = vec![digest_of(&image), image.clone()];
    for host in &cluster.hosts {
        names.extend(host.machine.runtime.registry_digest(&image, None).await);
    }
    app.lock()
        .images
        .extend(names.into_iter().map(|name| (name, release)));
}
