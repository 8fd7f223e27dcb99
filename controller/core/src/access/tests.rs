//! Verdicts, owners, quotas, and the rights of people.

use super::*;
use crate::object::sign_on::{Change, Issuer, Person, Session, TrustedClaims};
use crate::{
    Command, Event, Ids, ImageSource, Quota, STACK_LABEL, ServiceSpec, State, Timestamp, apply, try_apply,
};
use UserRole::{Admin, Operator, Viewer};

const NOW: Timestamp = Timestamp(1);

fn user(name: &str, role: UserRole, stacks: &[(&str, UserRole)]) -> User {
    let id = Ids::new(name.bytes().map(u64::from).sum()).user();
    let stacks =
        (!stacks.is_empty()).then(|| stacks.iter().map(|(name, role)| ((*name).to_owned(), *role)).collect());
    User { stacks, ..User::new(id, name, role, NOW) }
}

fn cluster(users: &[&User]) -> State {
    let mut state = State::new();
    try_apply(
        &mut state,
        &Command::Bootstrap { cluster_id: Ids::new(1).cluster(), root_der: vec![1], at: NOW },
    )
    .unwrap();
    change(&mut state, Change::SetIssuer(Issuer { name: "corp".into(), ..Issuer::default() }));
    for user in users {
        try_apply(&mut state, &Command::CreateUser { user: (*user).clone() }).unwrap();
    }
    state
}

fn change(state: &mut State, change: Change) {
    try_apply(state, &Command::ChangeAccess(Box::new(change))).unwrap();
}

fn allowed(user: &User, stack: &str) -> String {
    let object = Object { kind: Kind::Service, name: "web", stack };
    Vec::from_iter(
        Action::ALL.iter().filter(|(_, action)| may(user, *action, &object)).map(|(name, _)| *name),
    )
    .join(" ")
}

#[test]
fn the_role_in_the_owning_stack_decides_and_a_rule_only_lends() {
    let mut member = user("m", Operator, &[("shop*", Operator), ("shop-prod", Viewer)]);
    assert_eq!(allowed(&member, "shop-1"), "read logs env use change exec restore");
    assert_eq!(allowed(&member, "shop-prod"), "read logs");
    assert_eq!([allowed(&member, "blog"), allowed(&member, "")], ["", ""]);
    member.allowed.push("service=web".into());
    assert_eq!(allowed(&member, "blog"), "read use");
    member.role = Viewer;
    assert_eq!([allowed(&member, "shop-1"), allowed(&member, "blog")], ["read logs", "read"]);

    let operator = user("o", Operator, &[]);
    assert_eq!(allowed(&operator, "blog"), "read logs env use change exec");
    assert_eq!(
        allowed(&User { services: vec!["w*".into()], ..operator.clone() }, ""),
        "read logs env use change"
    );
    assert_eq!(allowed(&User { services: vec!["db".into()], ..operator }, ""), "read");
}

#[test]
fn only_a_lost_right_ends_open_calls() {
    let narrow = user("m", Operator, &[("shop*", Operator), ("shop-prod", Viewer)]);
    for wide in [
        user("m", Operator, &[("shop*", Operator)]),
        user("m", Admin, &[]),
        User { allowed: vec!["exec".into()], ..narrow.clone() },
    ] {
        assert!(keeps_rights(&narrow, &wide) && !keeps_rights(&wide, &narrow), "{wide:?}");
    }
}

#[test]
fn a_name_is_reserved_for_the_longest_stack_that_somebody_has() {
    let state = cluster(&[
        &user("a", Operator, &[("shop_eu", Operator), ("shop_pr_*", Operator)]),
        &user("b", Viewer, &[("*", Viewer)]),
    ]);
    let names = ["shop_my_db", "shop_eu_db", "shop_pr_1_my_db", "shop-1_db", "pgdata"];
    assert_eq!(names.map(|name| namespace(&state, name)), ["shop", "shop_eu", "shop_pr_1", "shop-1", ""]);
}

#[test]
fn a_quota_binds_every_user_of_its_stacks_when_the_command_is_applied() {
    let quota = Some(Quota { memory_bytes: 100 << 20, tasks: 5, nano_cpus: 0 });
    let colleague = user("c", Operator, &[("shop", Operator), ("blog", Operator)]);
    let mut state = cluster(&[&User { quota, ..user("t", Operator, &[("shop*", Operator)]) }, &colleague]);
    let mut ids = Ids::new(7);
    let mut create = |name: &str, replicas, mebibytes: u64| {
        let mut spec = ServiceSpec { name: name.into(), replicas, ..ServiceSpec::default() };
        spec.labels.insert(STACK_LABEL.into(), name[..4].into());
        spec.container.image = "web".into();
        spec.container.limits.memory_bytes = mebibytes << 20;
        let command = Command::CreateService {
            id: ids.service(),
            spec,
            source: ImageSource::default(),
            trace: None,
            at: NOW,
        };
        match &apply(
            &mut state,
            &Command::By { user: colleague.id.to_string(), command: Box::new(command), at: NOW },
        )[0]
        {
            Event::Refused(why) => why.to_string(),
            _ => String::new(),
        }
    };
    assert_eq!(create("shop_a", 2, 30), "");
    assert!(create("shop_b", 2, 30).contains("120 MiB"));
    assert!(create("shop_b", 4, 10).contains("6 tasks"));
    assert!(create("shop_b", 1, 0).contains("needs a limit"));
    assert!(create("prod_b", 1, 10).contains("may not change"));
    assert_eq!([create("shop_b", 1, 40), create("blog_a", 9, 0)], ["", ""]);
}

#[test]
fn a_person_follows_their_groups_and_leaves_with_the_last() {
    let claims = |group: &str| TrustedClaims {
        issuer: "corp".into(),
        claims: [("groups".into(), group.into())].into(),
    };
    let shop = User { trusts: [claims("shop")].into(), ..user("shop", Operator, &[("shop", Operator)]) };
    let staff = User { trusts: [claims("staff")].into(), ..user("staff", Viewer, &[]) };
    let mut state = cluster(&[&shop, &staff]);
    let id = Ids::new(9).user();
    let person = Person {
        issuer: "corp".into(),
        subject: "1".into(),
        matched: [claims("shop"), claims("staff")].into(),
        max_role: Admin,
    };
    change(&mut state, Change::SetPerson { id, name: "p".into(), person, at: NOW });
    for (name, parent) in [("ctl", None), ("browser", Some("ctl".into())), ("other", None)] {
        let session = Session { user: id, expires: Timestamp(9), matched: None, parent };
        change(&mut state, Change::LogIn { id: name.into(), session, origin: String::new(), at: NOW });
    }
    let roles = |state: &State| ["shop", "blog"].map(|stack| state.user(&id)?.role_in(stack));
    assert_eq!(roles(&state), [Some(Operator), Some(Viewer)]);
    assert_eq!(serde_json::from_str::<State>(&serde_json::to_string(&state).unwrap()).unwrap(), state);

    change(&mut state, Change::LogOut("ctl".into()));
    assert_eq!(Vec::from_iter(state.sign_on.sessions.keys()), ["other"]);
    try_apply(&mut state, &Command::RemoveUser { name: "staff".into() }).unwrap();
    assert_eq!(roles(&state), [Some(Operator), None]);
    try_apply(&mut state, &Command::UpdateUser { user: User { role: Viewer, ..shop } }).unwrap();
    assert_eq!(roles(&state), [Some(Viewer), None]);
    change(&mut state, Change::RemoveIssuer("corp".into()));
    assert!(state.user(&id).is_none() && state.sign_on.sessions.is_empty());
}
