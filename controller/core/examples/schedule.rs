//! How many tasks the scheduler places per second of one core.
//!
//! `cargo run --release -p controller-core --example schedule`: for 1,000, 5,000 and 10,000 nodes, and for one large
//! service, with and without constraints and preferences, and many small ones. `choose` is the scheduler alone, `all` with
//! everything that follows: the tasks made and placed in the State, with their addresses.

use std::io::Write;
use std::time::Instant;

use controller_core::{
    Change, Command, ContainerSpec, Control, Ids, ImageSource, Input, NetworkSpec, NodeDescription,
    Placement, Resources, Role, ServiceSpec, State, Timestamp, apply, schedule,
};

const TASKS: u32 = 10_000;

fn main() -> std::io::Result<()> {
    let mut out = std::io::stdout();
    writeln!(out, "{:>6}  {:<22} {:>12} {:>12}", "nodes", "services", "choose/s", "all/s")?;
    for nodes in [1_000, 5_000, 10_000] {
        for (name, services, constraint, preference) in [
            ("1 of 10,000 tasks", 1, None, None),
            ("with a constraint", 1, Some("node.labels.zone!=z1"), None),
            ("with a preference", 1, None, Some("spread=node.labels.zone")),
            ("100 of 100 tasks", 100, None, None),
            ("1,000 of 10 tasks", 1_000, None, None),
        ] {
            let mut cluster = Cluster::new(nodes);
            for number in 0..services {
                cluster.create(number, TASKS / services, constraint, preference);
            }
            let (choose, all) = cluster.measure();
            writeln!(out, "{nodes:>6}  {name:<22} {choose:>12.0} {all:>12.0}")?;
        }
    }
    Ok(())
}

struct Cluster {
    state: State,
    ids: Ids,
}

impl Cluster {
    fn new(nodes: u32) -> Self {
        let mut state = State::new();
        let mut ids = Ids::new(1);
        let at = Timestamp(0);
        let mut commands = vec![
            Command::Bootstrap { cluster_id: ids.cluster(), root_der: vec![1], at },
            Command::CreateToken { hash: "t".into(), role: Role::Agent, expires: Timestamp(u64::MAX), at },
        ];
        if let Ok(range) = "10.0.0.0/8".parse::<controller_core::Subnet>() {
            let spec =
                NetworkSpec { name: "ingress".into(), pools: vec![range.into()], ..NetworkSpec::default() };
            commands.push(Command::CreateNetwork { id: ids.network(), spec, at });
        }
        let capacity = Resources { nano_cpus: 64_000_000_000, memory_bytes: 256 << 30, pids: 0 };
        for number in 0..nodes {
            let id = ids.node();
            commands.push(Command::AdmitNode { id, name: format!("n{number}"), token_hash: "t".into(), at });
            let labels = [("zone".to_owned(), format!("z{}", number % 10))].into();
            let description = NodeDescription { capacity, labels, ..NodeDescription::default() };
            commands.push(Command::RegisterNode { id, description, at });
        }
        for command in &commands {
            apply(&mut state, command);
        }
        Self { state, ids }
    }

    fn create(&mut self, number: u32, replicas: u32, constraint: Option<&str>, preference: Option<&str>) {
        let reservations = Resources { nano_cpus: 100_000_000, memory_bytes: 64 << 20, pids: 0 };
        let container = ContainerSpec {
            image: "app".into(),
            reservations,
            placement_constraints: constraint.into_iter().map(Into::into).collect(),
            ..ContainerSpec::default()
        };
        let preferences = preference.into_iter().map(Into::into).collect();
        let placement = Placement { preferences, ..Placement::default() };
        let spec = ServiceSpec {
            name: format!("s{number}"),
            replicas,
            container,
            placement,
            ..ServiceSpec::default()
        };
        let id = self.ids.service();
        let at = Timestamp(0);
        apply(
            &mut self.state,
            &Command::CreateService { id, spec, source: ImageSource::default(), trace: None, at },
        );
    }

    /// Placements per second: choosing alone, and all that the leader and the State do.
    fn measure(&mut self) -> (f64, f64) {
        let mut control = Control::new();
        let now = Timestamp(0);
        let mut seconds = 0.0;
        let mut placed = 0;
        let mut inputs = vec![Input::BecameLeader];
        let mut waiting = None;
        while let Some(input) = inputs.pop() {
            let begun = Instant::now();
            for command in control.step(&self.state, input, now, &mut self.ids) {
                apply(&mut self.state, &command);
                inputs.push(Input::Changed);
                let Command::Plan(plan) = command else { continue };
                placed += plan.changes.iter().filter(|change| matches!(change, Change::Place { .. })).count();
            }
            seconds += begun.elapsed().as_secs_f64();
            if placed == 0 {
                waiting = Some(self.state.clone());
            }
        }
        let choose = waiting.map(|state| {
            let begun = Instant::now();
            let chosen = schedule::plan(&state, usize::MAX, now).changes.len();
            per_second(chosen, begun.elapsed().as_secs_f64())
        });
        (choose.unwrap_or_default(), per_second(placed, seconds))
    }
}

#[expect(clippy::cast_precision_loss, reason = "a number of tasks needs no 53 bits")]
fn per_second(count: usize, seconds: f64) -> f64 {
    count as f64 / seconds
}
