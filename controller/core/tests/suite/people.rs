//! What people ask for: permission, the change and the audit log are one step.

use controller_core::{Command, State, User, UserId, UserRole};

use crate::cluster::{Cluster, spec};

fn user(cluster: &mut Cluster, name: &str, services: &[&str]) -> UserId {
    let id = cluster.ids.user();
    let services = services.iter().map(|one| (*one).to_owned()).collect();
    let role = UserRole::Operator;
    let created_at = cluster.now;
    cluster.must(&Command::CreateUser { user: User { services, ..User::new(id, name, role, created_at) } });
    id
}

fn by(cluster: &mut Cluster, user: &str, name: &str) -> Command {
    let id = cluster.ids.service();
    let spec = spec(name, 1, 0);
    let at = cluster.now;
    let command = Command::CreateService { id, spec, source: Default::default(), trace: None, at };
    Command::By { user: user.to_owned(), command: Box::new(command), at }
}

fn log(state: &State) -> Vec<String> {
    let line = |entry: &std::sync::Arc<controller_core::AuditEntry>| {
        let mark = if entry.refused.is_empty() { "" } else { "!" };
        format!("{} {} {}{mark}", entry.user, entry.action, entry.object)
    };
    state.audit().map(line).collect()
}

#[test]
fn a_limited_user_changes_only_those_services_and_a_removed_one_none() {
    let mut cluster = Cluster::new(1);
    let dora = user(&mut cluster, "dora", &["web*", "api"]);
    let allowed = by(&mut cluster, dora.as_str(), "web-1");
    cluster.must(&allowed);
    let other = by(&mut cluster, dora.as_str(), "apis");
    assert!(cluster.refused(&other).to_string().starts_with("user dora may not change service apis"));
    let hash = "x".to_owned();
    let role = controller_core::Role::Agent;
    let at = cluster.now;
    let token = Command::CreateToken { hash, role, expires: at, at };
    cluster.refused(&Command::By { user: dora.to_string(), command: Box::new(token), at });
    cluster.must(&Command::RemoveUser { name: "dora".into() });
    let late = by(&mut cluster, dora.as_str(), "web-2");
    cluster.refused(&late);
    let admin = by(&mut cluster, "admin", "web-2");
    cluster.must(&admin);
    let expected = [
        "admin create service web-2",
        &format!("{dora} create service web-2!"),
        "dora create join token!",
        "dora create service apis!",
        "dora create service web-1",
    ];
    assert_eq!(log(&cluster.state), expected);
}

#[test]
fn the_oldest_entries_are_forgotten() {
    let mut cluster = Cluster::new(1);
    for number in 0..5_003 {
        let action = "look".to_owned();
        let at = cluster.now;
        let note = Command::Note { user: "admin".into(), action, object: number.to_string(), at };
        controller_core::apply(&mut cluster.state, &note);
    }
    assert_eq!(cluster.state.check(), []);
    let numbers: Vec<u64> = cluster.state.audit().map(|entry| entry.number).collect();
    assert_eq!((numbers.len(), numbers[0], numbers[4_999]), (5_000, 5_003, 4));
}
