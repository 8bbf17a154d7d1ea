//! Images, replicas, rollouts and logs.

mod behaviour;
mod build;
mod heal;
mod images;
mod logs;
mod registry;
pub(super) mod rollout;
pub(super) mod runs;
pub(super) mod second_day;
mod smoke;
