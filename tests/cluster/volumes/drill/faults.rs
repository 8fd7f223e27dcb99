//! Crashes, partitions, bad networks, reinstalled nodes and restored controllers.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::{Drill, NODES};

/// A fault that lasts until the next judgement.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    PowerCut(usize),
    Partition(usize),
    AgentKilled(usize),
    PortsClosed(usize),
    AddressChanged(usize),
    WrongClock(usize),
}

impl Drill<'_, '_> {
    /// Mostly a node that has some service's data.
    pub(super) fn any_holder(&mut self) -> usize {
        let volume = self.any_volume();
        let row = self.row(&volume);
        let holder = self.app.cluster.nodes.iter().position(|node| row["node"] == node.name);
        let any = self.rng.index(NODES);
        holder.filter(|_| self.rng.percent(75)).unwrap_or(any)
    }

    pub(super) fn strike(&mut self) {
        self.heal();
        let index = self.any_holder();
        let node = &mut self.app.cluster.nodes[index];
        let fault = match self.rng.index(5) {
            0 => {
                node.power_off(self.app.lan);
                Fault::PowerCut(index)
            }
            1 => {
                self.app.lan.plug(node.host, false);
                Fault::Partition(index)
            }
            2 => {
                node.kill_agent();
                Fault::AgentKilled(index)
            }
            3 => {
                self.note("# kill -9 the controller, and start it again".to_owned());
                self.app.cluster.controllers.kill(0, "KILL");
                return self.app.cluster.controllers.restart_and_wait(0);
            }
            _ => {
                for id in self.ctl(&format!("ps --quiet --node n{index}")).unwrap_or_default().lines() {
                    self.ctl(&format!("container kill --node n{index} {id}"));
                }
                return;
            }
        };
        // Now and then for longer than a failover takes.
        let seconds = *self.rng.pick(&[0, 0, 2, 30]);
        self.note(format!("sleep {seconds}  # after {fault:?}"));
        self.fault = Some(fault);
        std::thread::sleep(Duration::from_secs(seconds));
    }

    /// A small MTU and the settings stay: the cluster has to work with them.
    pub(super) fn disturb_network(&mut self) {
        self.heal();
        let index = self.any_holder();
        let node = &mut self.app.cluster.nodes[index];
        let what = match self.rng.index(4) {
            0 => {
                let rule = *self.rng.pick(&["udp dport 4790", "udp dport 4789-4790", "tcp dport 7444"]);
                node.host.block(&[rule]);
                self.fault = Some(Fault::PortsClosed(index));
                format!("drops {rule}")
            }
            1 => {
                node.host.block(&["ip protocol udp ip length > 1300"]);
                "drops UDP packets over 1,300 bytes".to_owned()
            }
            2 => {
                node.kill_agent();
                node.detects_address = true;
                node.start_agent();
                let address = format!("192.0.2.{}", 100 + index);
                set_address(node.host, &address);
                self.fault = Some(Fault::AddressChanged(index));
                format!("moves to {address}")
            }
            _ => {
                let setting = *self.rng.pick(&[
                    "--encrypt=false",
                    "--encrypt",
                    "--trusted-network=192.0.2.0/24",
                    "--trusted-network=",
                ]);
                return drop(self.ctl(&format!("cluster update {setting}")));
            }
        };
        self.note(format!("# n{index} {what}"));
    }

    pub(super) fn heal(&mut self) {
        let Some(fault) = self.fault.take() else { return };
        self.note(format!("# {fault:?} ends"));
        let nodes = &mut self.app.cluster.nodes;
        match fault {
            Fault::PowerCut(node) => nodes[node].power_on(self.app.lan),
            Fault::Partition(node) => self.app.lan.plug(nodes[node].host, true),
            Fault::AgentKilled(node) => nodes[node].start_agent(),
            Fault::WrongClock(node) => {
                nodes[node].kill_agent();
                nodes[node].start_agent();
            }
            Fault::PortsClosed(node) => nodes[node].host.block(&[]),
            Fault::AddressChanged(node) => set_address(nodes[node].host, nodes[node].host.address()),
        }
    }

    pub(super) fn await_sleep(&mut self) {
        let began = Instant::now();
        while !self.list("service ps blog_db").is_empty() && began.elapsed() < Duration::from_secs(30) {
            std::thread::sleep(Duration::from_secs(1));
        }
        self.note(format!("sleep {}  # until blog_db sleeps", began.elapsed().as_secs()));
    }

    pub(super) fn join_again(&mut self, node: usize, deleted: &str) {
        self.note(format!(
            "ctl node rm --force --yes n{node}  # it is off, loses DATA-DIR/{deleted}, and joins again"
        ));
        self.app.cluster.nodes[node].power_off(self.app.lan);
        self.app.join_again(node, deleted);
        self.states.iter_mut().for_each(|(_, joined)| _ = joined.insert(node));
    }

    pub(super) fn reinstall(&mut self) {
        let node = self.any_holder();
        for volume in self.data.keys().cloned().collect::<Vec<_>>() {
            let asked = Instant::now();
            let row = self.row(&volume);
            if row["node"] != format!("n{node}") {
                continue;
            }
            let ages = row["cluster"]["copies"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(|copy| copy["age_ms"].as_u64());
            let copied_at = ages.min().and_then(|age| asked.checked_sub(Duration::from_millis(age + 1000)));
            let has_backup = self
                .backups
                .iter()
                .rfind(|it| it.volume == volume)
                .is_some_and(|last| last.repository == row["cluster"]["repository"])
                && row["cluster"]["backup_at"].is_string();
            let data = self.data(&volume);
            let mut left = data.rows.clone();
            left.retain(|row, at| {
                copied_at.map_or(has_backup && data.backed_up.contains_key(row), |copied_at| *at < copied_at)
            });
            data.recoverable = Some(left);
        }
        self.join_again(node, "");
    }

    pub(super) fn back_up_controller(&mut self) {
        let file = format!("state{}", self.states.len());
        if self.ctl(&format!("cluster backup {file} --passphrase-file keys")).is_some() {
            self.states.push((file, BTreeSet::new()));
        }
    }

    pub(super) fn restore_controller(&mut self) {
        let recent = &self.states[self.states.len().saturating_sub(3)..];
        let (file, joined_since) = self.rng.pick(recent).clone();
        self.note(format!(
            "controller restore {file} --passphrase-file keys --data-dir EMPTY-DIR  # and start it"
        ));
        self.app.restore_controller(&file);
        // The stacks are as they were then, perhaps on other volumes; the data of each volume is not.
        self.mounts.clear();
        joined_since.into_iter().for_each(|node| self.join_again(node, "identity"));
    }
}

fn set_address(host: &itest::host::Host, address: &str) {
    host.sh(&format!("ip -4 addr flush dev eth0; ip addr add {address}/24 dev eth0"));
}
