//! Everything that drives State and Control together: scripts in text files, properties, and the counts that
//! must hold at scale. One test program, so that the cluster in memory is compiled once.

mod agent;
mod autoscale;
mod canary;
mod certificates;
mod cluster;
mod cluster_volumes;
mod controllers;
mod convergence;
mod fabric;
mod files;
mod health;
mod images;
mod lifecycle;
mod managers;
mod one_off;
mod overload;
mod peers;
mod people;
mod plans;
mod promotion;
mod properties;
mod refusals;
mod registry;
mod routes;
mod scale;
mod scheduling;
mod script;
mod snapshot;
mod stacks;
mod steer;
mod survey;
mod takeover;
mod upgrade;
mod verdict;
mod volumes;
