//! Places three replicas on two machines, then loses one of the machines.

use jaco_core::embed::Scheduler;
use jaco_core::error::Error;
use jaco_core::manifest::spec::Resources;

const COMPOSE: &str = "services: {web: {image: nginx, deploy: {replicas: 3}}}";
const MACHINE: Resources = Resources {
    cpu_millis: 2_000,
    memory_bytes: 4 << 30,
};

fn main() -> Result<(), Error> {
    let mut scheduler = Scheduler::default();
    scheduler.add_node("oslo", MACHINE)?;
    scheduler.add_node("lima", MACHINE)?;

    scheduler.deploy("deployment: shop", COMPOSE)?;
    scheduler.schedule()?;

    scheduler.lose_node("oslo")?;
    scheduler.schedule()?;

    for replica in scheduler.state().replicas() {
        println!("{} is on {}", replica.id, replica.node);
    }
    Ok(())
}
