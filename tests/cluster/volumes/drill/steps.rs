//! All that the drill's operator does.

use super::{Drill, NODES};

/// What a step may do to data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Nothing. It may come during a fault, and clients write meanwhile.
    KeepsData,
    /// What it announces. The drill judges the cluster first, to know what there is.
    MayGiveUpData,
}

pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) weight: usize,
    pub(super) effect: Effect,
    /// Its commands. Without `play` they are given as they are, for any stack, its volume and any node.
    pub(super) lines: &'static [&'static str],
    play: Option<fn(&mut Drill<'_, '_>)>,
}

const fn lines(name: &'static str, weight: usize, lines: &'static [&'static str]) -> Step {
    Step { name, weight, effect: Effect::KeepsData, lines, play: None }
}

const fn keeps(
    name: &'static str,
    weight: usize,
    lines: &'static [&'static str],
    play: fn(&mut Drill<'_, '_>),
) -> Step {
    Step { name, weight, effect: Effect::KeepsData, lines, play: Some(play) }
}

const fn risks(
    name: &'static str,
    weight: usize,
    lines: &'static [&'static str],
    play: fn(&mut Drill<'_, '_>),
) -> Step {
    Step { name, weight, effect: Effect::MayGiveUpData, lines, play: Some(play) }
}

#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "a method's path is not generic over the drill's lifetimes"
)]
pub(super) const STEPS: &[Step] = &[
    keeps("deploy", 8, &["deploy", "stack deploy"], |drill| {
        let stack = drill.any_stack();
        drill.deploy(stack, &drill.volume_of(stack));
    }),
    lines("rollback", 3, &["stack rollback --yes STACK"]),
    lines("cancel", 1, &["stack rollback --yes --detach STACK", "stack cancel STACK"]),
    lines("update", 2, &["service update --detach --force STACK_db", "service promote --detach STACK_db"]),
    lines("service-rollback", 1, &["service rollback --detach STACK_db"]),
    lines("rebalance", 1, &["service rebalance --detach STACK_db"]),
    lines("scale-down", 2, &["service scale shop_db=0"]),
    lines(
        "one-off",
        1,
        &[
            "service run STACK_db ls /data",
            "service run --detach STACK_db ls /data",
            "exec STACK_db.1 ls /data",
        ],
    ),
    lines(
        "reader",
        1,
        &[
            "service create --detach --no-resolve-image --init --name reader --mount source=VOLUME,target=/data,readonly busybox sleep 99",
            "service rm reader",
        ],
    ),
    lines("container", 1, &["run --rm --node NODE -v VOLUME:/data:ro busybox true"]),
    lines("prune", 4, &["container prune --force --node NODE", "volume prune --all --force --node NODE"]),
    lines(
        "system-prune",
        2,
        &[
            "system prune --volumes --force --node NODE",
            "image prune --force --node NODE",
            "network prune --force --node NODE",
        ],
    ),
    lines("move", 4, &["volume move VOLUME --to NODE"]),
    lines("begin-move", 3, &["volume move --detach VOLUME --to NODE"]),
    lines("cancel-move", 1, &["volume move --detach VOLUME --to NODE", "volume move --cancel VOLUME"]),
    lines("drain", 2, &["node drain --yes NODE", "node activate NODE"]),
    lines("pause", 1, &["node pause NODE", "node update --label-add disk=ssd NODE", "node activate NODE"]),
    lines("resize", 1, &["volume resize VOLUME 300m"]),
    lines("convert", 2, &["volume convert VOLUME --size 512m", "volume convert VOLUME --filesystem btrfs"]),
    lines("clone", 1, &["volume clone VOLUME spare", "volume rm spare"]),
    lines("secret", 1, &["secret update STACK_keys keys", "secret create spare keys", "secret rm spare"]),
    lines(
        "other-team",
        2,
        &[
            "user create team --role operator --stack team --out team",
            "context create team --bundle team",
            "--context team stack rm --volumes --now --force STACK",
            "--context team volume restore VOLUME",
            "--context team backup restore --yes --stack STACK",
            "--context team backup restore --yes",
            "--context team volume rm --now --node NODE VOLUME",
            "--context team volume purge --all",
            "--context team service run STACK_db busybox rm -r /data",
        ],
    ),
    lines("verify", 1, &["backup verify --stack STACK", "volume verify VOLUME"]),
    keeps("sleep", 2, &[], |drill| drill.await_sleep()),
    keeps("controller-backup", 3, &["cluster backup", "cluster update"], |drill| drill.back_up_controller()),
    keeps("fault", 7, &["container kill"], |drill| drill.strike()),
    keeps("network", 4, &[], |drill| drill.disturb_network()),
    keeps("clock", 3, &[], |drill| drill.set_clock()),
    risks("lost-mount", 2, &[], |drill| drill.lose_mount()),
    risks("lost-store", 2, &[], |drill| drill.lose_backup_store()),
    risks("short-disk", 3, &[], |drill| drill.restore_on_short_disk()),
    risks("second-stack", 3, &[], |drill| drill.deploy_second_stack()),
    risks("preview", 3, &[], |drill| drill.deploy_preview()),
    risks("other-volume", 3, &[], |drill| drill.change_volume()),
    risks("adopt", 1, &["volume create", "volume adopt"], |drill| {
        drill.give(&["volume create --node NODE VOLUME", "volume adopt --node NODE VOLUME"]);
    }),
    risks("remove-volume", 2, &["volume rm", "volume purge"], |drill| drill.remove_volume()),
    risks("purge", 1, &[], |drill| drill.give(&["volume purge --all"])),
    risks("remove-stack", 3, &["stack rm", "volume undelete", "volume rename"], |drill| drill.remove_stack()),
    risks("backup", 3, &["volume backup"], |drill| drill.back_up()),
    risks("restore", 3, &["backup restore", "volume restore"], |drill| drill.restore()),
    risks("return", 3, &["stack backup", "stack restore", "volume snapshot", "volume import"], |drill| {
        drill.save_and_return();
    }),
    risks("cluster-backup", 2, &["backup enable", "backup create", "backup disable"], |drill| {
        drill.back_up_cluster();
    }),
    risks("password", 1, &["backup password"], |drill| drill.change_password()),
    risks("controller-restore", 3, &[], |drill| drill.restore_controller()),
    risks("reinstall", 3, &["node rm", "volume failover", "image import", "cluster token"], |drill| {
        drill.reinstall();
    }),
    risks("recovery", 4, &[], |drill| drill.recover_from_destination()),
    risks("rehearsal", 2, &["cluster init", "cluster join", "cluster leave"], |drill| drill.rehearse()),
    risks("start-check", 2, &[], |drill| {
        drill.give(&[
            "backup verify --start STACK",
            "backup create --stack STACK",
            "backup verify --start STACK",
        ]);
    }),
    risks("follow", 2, &["stack follow", "stack sync", "stack unfollow"], |drill| drill.follow_git()),
    risks("rejoin", 1, &[], |drill| {
        let node = drill.any_holder();
        drill.join_again(node, "identity");
    }),
];

impl Drill<'_, '_> {
    pub(super) fn take(&mut self, step: &Step) {
        let play = |drill: &mut Self| match step.play {
            Some(play) => play(drill),
            None => drill.give(step.lines),
        };
        match step.effect {
            Effect::KeepsData => self.while_writing(play),
            Effect::MayGiveUpData => {
                play(self);
                self.settle();
            }
        }
    }

    fn give(&mut self, lines: &[&str]) {
        let stack = self.any_stack();
        let volume = self.volume_of(stack);
        let node = format!("n{}", self.rng.index(NODES));
        for line in lines {
            let said =
                self.ctl(&line.replace("STACK", stack).replace("VOLUME", &volume).replace("NODE", &node));
            // A prune names what it takes, and may take what no service mounts.
            let pruned =
                said.iter().filter(|_| line.contains("prune")).flat_map(|said| said.split_whitespace());
            for name in pruned.filter(|name| !self.mounts.values().any(|mounted| mounted == name)) {
                self.data.remove(name);
            }
        }
    }
}
