//! Promoted nodes and their controllers: which token makes what, and that the two lose their places together.

use controller_core::object::{SwarmChange, SwarmToken};
use controller_core::{Command, Event, Ids, NodeId, Refusal, Release, Sealed, State, Timestamp, try_apply};

const AT: Timestamp = Timestamp(1_000);

struct Swarm {
    state: State,
    ids: Ids,
}

impl Swarm {
    /// With the tokens `worker` and `manager`, and the node that runs controller 1.
    fn new() -> (Self, NodeId) {
        let mut swarm = Self { state: State::new(), ids: Ids::new(1) };
        let cluster_id = swarm.ids.cluster();
        swarm.run(&Command::Bootstrap { cluster_id, root_der: Vec::new(), at: AT }).unwrap();
        let describe = Command::DescribeController {
            number: 1,
            name: "one".to_owned(),
            address: "127.0.0.1:2377".to_owned(),
            root: String::new(),
            release: Release::own(),
            at: AT,
        };
        swarm.run(&describe).unwrap();
        swarm.rotate(0, "worker").unwrap();
        let id = swarm.join("worker").unwrap();
        swarm.run(&Command::PromoteNode { id, controller: Some(1) }).unwrap();
        (swarm, id)
    }

    fn run(&mut self, command: &Command) -> Result<Vec<Event>, Refusal> {
        let events = try_apply(&mut self.state, command);
        assert_eq!(self.state.check(), []);
        let read: State = serde_json::from_slice(&serde_json::to_vec(&self.state).unwrap()).unwrap();
        assert!(read.nodes().eq(self.state.nodes()) && read.controllers().eq(self.state.controllers()));
        events
    }

    fn rotate(&mut self, version: u64, worker: &str) -> Result<Vec<Event>, Refusal> {
        let token = |hash: &str| Some(SwarmToken { hash: hash.to_owned(), secret: Sealed("".into()) });
        let change = SwarmChange {
            version,
            worker_token: token(worker),
            manager_token: token("manager"),
            ..SwarmChange::default()
        };
        self.run(&Command::UpdateSwarm { change: Box::new(change), at: AT })
    }

    fn join(&mut self, token: &str) -> Result<NodeId, Refusal> {
        let id = self.ids.node();
        self.run(&Command::AdmitNode { id, name: "one".to_owned(), token_hash: token.to_owned(), at: AT })
            .map(|_| id)
    }

    fn invite(&mut self, node: NodeId) -> Result<Vec<Event>, Refusal> {
        self.run(&Command::CreateControllerToken { node, hash: "once".to_owned() })
    }

    fn admit(&mut self, token: &str) -> Result<Vec<Event>, Refusal> {
        let address = "192.0.2.2:2377".to_owned();
        self.run(&Command::AdmitController {
            name: "more".to_owned(),
            address,
            token_hash: token.to_owned(),
            at: AT,
        })
    }

    fn is_manager(&self, node: NodeId) -> bool {
        self.state.node(&node).unwrap().is_manager
    }
}

#[test]
fn a_worker_token_never_leads_to_a_controller() {
    let (mut swarm, _) = Swarm::new();
    let worker = swarm.join("worker").unwrap();
    assert!(!swarm.is_manager(worker));
    assert!(swarm.invite(worker).is_err());
    for token in ["worker", "manager", "once"] {
        assert_eq!(swarm.admit(token), Err(Refusal::TokenUnknown));
    }
    assert!(matches!(swarm.rotate(0, "new"), Err(Refusal::Stale { .. })));
    swarm.rotate(1, "new").unwrap();
    assert_eq!(swarm.join("worker"), Err(Refusal::TokenUnknown));
}

#[test]
fn a_controller_token_works_once_and_only_while_its_node_is_promoted() {
    let (mut swarm, _) = Swarm::new();
    let id = swarm.join("manager").unwrap();
    swarm.invite(id).unwrap();
    swarm.run(&Command::DemoteNode { id }).unwrap();
    assert_eq!(swarm.admit("once"), Err(Refusal::TokenUnknown));
    swarm.run(&Command::PromoteNode { id, controller: None }).unwrap();
    for number in [2, 3] {
        swarm.invite(id).unwrap();
        assert_eq!(swarm.admit("once"), Ok(vec![Event::ControllerAdmitted(number)]));
        assert_eq!(swarm.admit("once"), Err(Refusal::TokenUnknown));
        assert_eq!(swarm.state.controllers().count(), 2, "a node runs one controller");
        assert!(swarm.state.behind(7).is_none(), "one that never starts can be demoted");
    }
}

#[test]
fn a_manager_and_its_controller_go_together_and_the_last_ones_stay() {
    let (mut swarm, first) = Swarm::new();
    assert_eq!(swarm.run(&Command::DemoteNode { id: first }), Err(Refusal::LastVoter { number: 1 }));
    assert!(swarm.run(&Command::RemoveNode { id: first, force: true, at: AT }).is_err());
    let second = swarm.join("manager").unwrap();
    swarm.invite(second).unwrap();
    swarm.admit("once").unwrap();
    swarm.run(&Command::RemoveController { number: 1 }).unwrap();
    assert!(!swarm.is_manager(first) && swarm.is_manager(second));
}
