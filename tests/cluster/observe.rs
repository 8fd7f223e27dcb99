//! Seeing a cluster: its past, its health and its dashboards.

mod alerts;
mod dashboard;
mod events;
mod fixture;
mod logs;
mod mail;
mod prometheus;
mod status;
mod support;
mod team_dashboard;
mod top;
mod usage;
