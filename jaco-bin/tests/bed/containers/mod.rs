//! Images, replicas, rollouts and logs.

mod behaviour;
mod build;
mod heal;
mod images;
mod logs;
mod registry;
mod rollout;
mod runs;
mod second_day;
mod smoke;
