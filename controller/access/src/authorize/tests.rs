//! Every call, made by every kind of caller. `verdicts.txt` has the answers: review each change of it.

use std::sync::Arc;
use std::time::Duration;

use controller_ca::tls::VerifiedPeer;
use controller_core::{Command, Ids, Timestamp, User, try_apply};
use proto::rules::RPCS;

use super::*;

const NOW: SystemTime = SystemTime::UNIX_EPOCH;

const LEGEND: &str = "\
# One letter for each caller: + allowed, - PERMISSION_DENIED, ? UNAUTHENTICATED, x UNIMPLEMENTED.
# The first has no certificate. Then come the built-in admin, an admin, an operator, an operator of one service,
# a viewer, a removed user, a node, a node with an operator's grant, a manager and a controller:
# with a valid certificate, with one of a retired root, and with an expired one.
# `stacks`: a user of some stacks may make the call, for the objects of these.
";

/// A cluster, and its callers in the order of [`LEGEND`].
fn cluster() -> (State, Vec<PeerName>) {
    let mut ids = Ids::new(1);
    let at = Timestamp::default();
    let mut state = State::new();
    let mut apply = |command| drop(try_apply(&mut state, &command).unwrap());
    apply(Command::Bootstrap { cluster_id: ids.cluster(), root_der: vec![1], at });
    let expires = at.plus(Duration::from_secs(60));
    apply(Command::CreateToken { hash: "h".into(), role: controller_core::Role::Agent, expires, at });
    let nodes = ["worker", "granted", "manager"].map(|name| {
        let id = ids.node();
        apply(Command::AdmitNode { id, name: name.into(), token_hash: "h".into(), at });
        id
    });
    apply(Command::PromoteNode { id: nodes[2], controller: None });

    let mut callers = vec![PeerName::new("c", Role::User, ADMIN)];
    for (name, role, services, nodes) in [
        ("owner", UserRole::Admin, vec![], vec![]),
        ("operator", UserRole::Operator, vec![], vec![nodes[1].to_string()]),
        ("blogger", UserRole::Operator, vec!["blog".to_owned()], vec![]),
        ("viewer", UserRole::Viewer, vec![], vec![]),
    ] {
        let user = User { services, nodes, ..User::new(ids.user(), name, role, at) };
        callers.push(PeerName::new("c", Role::User, user.id.as_str()));
        apply(Command::CreateUser { user });
    }
    callers.push(PeerName::new("c", Role::User, ids.user().as_str()));
    callers.extend(nodes.map(|id| PeerName::new("c", Role::Node, id.as_str())));
    callers.push(PeerName::new("c", Role::Controller, "1"));
    (state, callers)
}

fn verdict(path: &str, caller: Option<VerifiedPeer>, state: &State) -> char {
    let peer = Peer { address: ([127, 0, 0, 1], 1).into(), verified: caller.map(Arc::new) };
    match check(path, Some(&peer), state, NOW, Node::is_ready).map_err(|status| status.code()) {
        Ok(_) => '+',
        Err(Code::PermissionDenied) => '-',
        Err(Code::Unauthenticated) => '?',
        Err(Code::Unimplemented) => 'x',
        Err(other) => panic!("{path}: {other:?}"),
    }
}

fn verdicts(path: &str, callers: &[PeerName], state: &State) -> String {
    let mut line = verdict(path, None, state).to_string();
    let later = NOW + Duration::from_secs(1);
    for (not_after, late) in [(later, false), (later, true), (NOW, false)] {
        let certificates = callers.iter().cloned().map(|name| VerifiedPeer { name, not_after, late });
        line.push(' ');
        line.extend(certificates.map(|certificate| verdict(path, Some(certificate), state)));
    }
    line
}

#[test]
fn every_caller_gets_the_recorded_verdict() {
    let (state, callers) = cluster();
    let mut table = LEGEND.to_owned();
    for rpc @ Rpc { path, consistency, .. } in RPCS {
        let audited = if acts_on_a_node(rpc) { " audited" } else { "" };
        let stacks = if scope::covers(rpc) { " stacks" } else { "" };
        table += &format!("{} {path} {consistency:?}{audited}{stacks}\n", verdicts(path, &callers, &state));
    }
    expect_test::expect_file!["verdicts.txt"].assert_eq(&table);
}

#[test]
fn an_undeclared_call_is_refused_whatever_its_name() {
    let (state, callers) = cluster();
    for path in
        ["/roadstead.v1.Control/GetEverything", "/roadstead.v1.NodeControl/ListSecrets", "//Control", ""]
    {
        assert_eq!(verdicts(path, &callers, &state).replace(['x', ' '], ""), "", "{path}");
    }
}

#[test]
fn a_request_without_a_connection_is_unauthenticated() {
    let refusal =
        check("/roadstead.v1.Control/ListServices", None, &State::new(), NOW, Node::is_ready).unwrap_err();
    assert_eq!(refusal.code(), Code::Unauthenticated);
}
