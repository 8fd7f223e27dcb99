//! Months of random faults and impatient administrators. The authority asserts its limits; here, that no host loses a good
//! certificate, and that all have one once the faults end.

use std::{collections::BTreeMap, time::Duration};

use container_spec::route::Tls;
use controller_core::{Timestamp, object::routing::RoutingChange};

use super::{
    authority::{Counted, DAY, HOUR},
    world::{Faults, PRIVATE, PUBLIC, STAGING, Step, Trouble, World},
};

const MINUTE: Duration = Duration::from_secs(60);
const STEPS: [Step; 6] =
    [Step::Register, Step::Place, Step::Fetch, Step::Validate, Step::Finalize, Step::Download];
const ROUTES: [&str; 4] = ["www.shop.com=80", "api.shop.com=80", "www.blog.org=80", "*.shop.com=80"];

fn pick<T: Copy>(world: &mut World, of: &[T]) -> T {
    of[usize::try_from(world.random(of.len() as u64)).expect("an index")]
}

fn random_faults(world: &mut World) -> Faults {
    let troubles = [
        Trouble::Outage,
        Trouble::LostAnswer,
        Trouble::Crash,
        Trouble::RetryAfter(pick(world, &[MINUTE, HOUR, 34 * HOUR])),
        Trouble::Refusal,
        Trouble::LostAccount,
    ];
    let count = world.random(4);
    let troubles = (0..count).map(|_| (pick(world, &STEPS), pick(world, &troubles), pick(world, &[30, 100])));
    Faults { troubles: troubles.collect(), validations_fail: world.random(5) == 0 }
}

/// What administrators, and the directory's renewal information, do now and then.
fn meddle(world: &mut World) {
    let names: Vec<_> = world.hosts().iter().map(|host| host.name.to_owned()).collect();
    match world.random(12) {
        0 => {
            let url = pick(world, &[PUBLIC, PUBLIC, PUBLIC, PUBLIC, STAGING, PRIVATE, ""]);
            world.set_directory(url);
        }
        1 => {
            let mut routes: Vec<_> = ROUTES.into_iter().filter(|_| world.random(4) > 0).collect();
            if !routes.contains(&ROUTES[0]) {
                routes.push("www.shop.com=80,tls=internal");
            }
            world.set_routes(0, &routes);
        }
        2..=4 => world.change(RoutingChange::Renew(names)),
        5 => names.iter().for_each(|name| world.advise(name, Duration::ZERO)),
        _ => {}
    }
}

/// `good_until` says until when each host has been seen to hold a certificate that clients trust.
fn assert_none_is_lost(world: &World, good_until: &mut BTreeMap<String, Timestamp>) {
    for host in world.hosts().iter().filter(|host| *host.tls == Tls::Acme) {
        let (owner, served) = host.served().expect("every host has some certificate");
        let is_good = served.directory().is_some_and(|url| url != STAGING) && world.now() < served.expires_at;
        let was_good = good_until.get(host.name).is_some_and(|until| world.now() < *until);
        assert!(is_good || !was_good, "{} is served with {served:?}", host.name);
        if is_good && owner == host.name {
            good_until.insert(host.name.to_owned(), served.expires_at);
        }
    }
}

fn assert_recovery(world: &mut World, days: u32) {
    world.faults = Faults::default();
    world.set_directory(PUBLIC);
    (0..days * 2).for_each(|_| world.turn(DAY / 2));
    for host in world.hosts().iter().filter(|host| *host.tls == Tls::Acme) {
        let (_, served) = host.served().expect("every host has some certificate");
        assert!(served.directory() == Some(PUBLIC) && world.now() < served.expires_at, "{host:#?}");
    }
}

#[test]
fn no_sequence_of_faults_exceeds_a_limit_or_loses_a_certificate() {
    let mut peaks: BTreeMap<Counted, usize> = BTreeMap::new();
    for seed in 0..12 {
        let mut world = World::new(seed, &ROUTES);
        world.lifetime = pick(&mut world, &[160 * HOUR, 45 * DAY, 90 * DAY]);
        world.turn(MINUTE);
        let mut good_until = BTreeMap::new();
        let end = world.now().plus(200 * DAY);
        while world.now() < end {
            world.faults = random_faults(&mut world);
            let pace = pick(&mut world, &[MINUTE / 6, 5 * MINUTE, HOUR, 12 * HOUR]);
            for _ in 0..40 {
                meddle(&mut world);
                world.turn(pace);
                assert_none_is_lost(&world, &mut good_until);
            }
        }
        assert_recovery(&mut world, 10);
        for (counted, peak) in &world.authorities[PUBLIC].peaks {
            peaks.insert(*counted, peaks.get(counted).map_or(*peak, |before| *before.max(peak)));
        }
    }
    let reached =
        [Counted::Accounts, Counted::FailedValidations, Counted::HostCertificates].map(|one| peaks[&one]);
    assert_eq!(reached, [10, 5, 5], "the faults are to press against the limits");
}

#[test]
fn many_new_hosts_wait_for_the_limits_of_the_account_and_of_their_domain() {
    let routes: Vec<_> = (0..70).map(|number| format!("pr{number}.shop.com=80")).collect();
    let mut world = World::new(0, &routes.iter().map(String::as_str).collect::<Vec<_>>());
    world.faults.validations_fail = true;
    for _ in 0..6 {
        world.set_directory(PUBLIC);
        world.turn(20 * MINUTE);
    }
    assert_recovery(&mut world, 8);
    let peaks = &world.authorities[PUBLIC].peaks;
    assert_eq!([peaks[&Counted::Orders], peaks[&Counted::DomainCertificates]], [300, 50]);
}

#[test]
fn a_name_that_never_validates_is_not_paused_however_often_it_is_retried() {
    let mut world = World::new(0, &ROUTES[..1]);
    world.faults.validations_fail = true;
    for _ in 0..1400 {
        world.set_directory(PUBLIC);
        world.turn(15 * MINUTE);
    }
    assert!(world.authorities[PUBLIC].peaks[&Counted::ConsecutiveFailures] >= 1000);
    assert_recovery(&mut world, 2);
}

#[test]
fn a_fault_that_passes_costs_no_second_certificate() {
    for step in STEPS {
        for trouble in [Trouble::Outage, Trouble::LostAnswer, Trouble::Crash, Trouble::RetryAfter(34 * HOUR)]
        {
            let mut world = World::new(0, &ROUTES[..1]);
            world.faults.troubles = vec![(step, trouble, 100)];
            (0..24).for_each(|_| world.turn(HOUR));
            assert_recovery(&mut world, 1);
            assert_eq!(world.authorities[PUBLIC].issued["www.shop.com"].len(), 1, "{trouble:?} at {step:?}");
        }
    }
}
