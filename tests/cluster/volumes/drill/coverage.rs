//! Every command of `ctl` that changes something is given by the drill, or is listed here with a reason.

use std::collections::BTreeSet;

use super::steps::STEPS;

/// The last words of commands that change nothing.
const READ_ONLY_VERBS: &str = "can completion dashboard df diff docker-env du events explain export history images info inspect logs ls plan port ps \
                     requests revisions routes runs save services settings show snapshots stats status support tags top trash version wait";

/// A reason, and the commands that it holds for.
const LEFT_OUT: [(&str, &str); 15] = [
    (
        "they make the calls of `deploy`, `stack rm`, `service update --force`, `service run` and the commands for containers",
        "up, down, compose up, compose down, compose restart, compose run, compose exec, compose cp, compose port-forward, \
         service restart, stack restart, env deploy",
    ),
    (
        "they change values that reach a service only by a deploy or an update",
        "env import, env prune, env set, env undo, env unset, config rollback, secret rollback",
    ),
    (
        "it makes a second cluster of a rehearsal, whose backups the first one warns of for days",
        "cluster take-over",
    ),
    ("they only read", "cluster root, image verify, import swarm, stack config, compose config, env get"),
    (
        "they change only the client's own files",
        "context import, context rm, context update, context use, login, logout",
    ),
    ("it touches no data and no backup, and only lets backups go on", "backup start-over"),
    ("it deletes an earlier state that its user names, and no current data", "volume snapshot rm"),
    ("they pass a connection through", "container attach, container port-forward, system dial-stdio"),
    ("they are other names of `run` and `exec`", "container exec, container run"),
    (
        "they install programs on a host; the drill starts and reinstalls its nodes itself",
        "cluster upgrade, dev, node add",
    ),
    (
        "they need several controllers, which the simulator has",
        "controller demote, controller promote, controller rm, node demote, node promote",
    ),
    (
        "they are for standalone containers, whose volumes the cluster does not know",
        "container commit, container cp, container create, container move, container pause, container rename, \
         container restart, container rm, container start, container stop, container unpause, container update",
    ),
    (
        "they change images and their rules; an operator who removes a service's only image stops it",
        "builder build, builder prune, image build, image distribute, image load, image pull, image push, image rm, \
         image tag, pull, push, rmi, registry disable, registry enable, registry retain, registry rm, trust allow, \
         trust deny, trust require, trust rm, trust root",
    ),
    (
        "they change who may connect or is alerted, which no volume or backup depends on",
        "alert delay, alert receiver add, alert receiver rm, alert silence, alert test, alert unsilence, \
         cluster rotate-root, cluster unlock, cluster unlock-key, registry token create, registry token rm, user allow, \
         user docker-socket, user rekey, user renew, user rm, user role, user stacks, user quota, user trust, \
         issuer add, issuer rm, context connect, context login, context logout",
    ),
    (
        "they change networks, routes and configs, which no volume or backup depends on",
        "cluster floating-address, cluster renew-certificates, cluster routing, config create, config rm, \
         config update, network connect, network create, network disconnect, network rm, route renew, route update",
    ),
];

pub(super) fn only_looks(line: &str) -> bool {
    line.contains("--dry-run")
        || line.split(' ').take(3).any(|word| READ_ONLY_VERBS.split(' ').any(|verb| verb == word))
}

/// From the reference, which another test keeps equal to the program.
fn commands() -> BTreeSet<String> {
    let pages = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/commands"))
        .expect("there is a reference");
    let text: String = pages.flatten().filter_map(|page| std::fs::read_to_string(page.path()).ok()).collect();
    let all: Vec<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(" ctl "))
        .collect();
    let is_group = |name: &str| all.iter().any(|other| other.starts_with(&format!("{name} ")));
    all.iter().filter(|name| !is_group(name)).map(ToString::to_string).collect()
}

#[test]
fn the_drill_gives_every_command_that_changes_something_or_says_why_not() {
    let is_given = |command: &String| {
        STEPS
            .iter()
            .flat_map(|step| step.lines)
            .any(|line| format!("{line} ").starts_with(&format!("{command} ")))
    };
    let others: BTreeSet<String> =
        commands().into_iter().filter(|command| !only_looks(command) && !is_given(command)).collect();
    let listed: BTreeSet<String> =
        LEFT_OUT.iter().flat_map(|(_, commands)| commands.split(", ")).map(str::to_owned).collect();
    let wrong: Vec<&String> = others.symmetric_difference(&listed).collect();
    assert!(wrong.is_empty(), "add a step for these to the drill, or correct LEFT_OUT: {wrong:?}");
}
