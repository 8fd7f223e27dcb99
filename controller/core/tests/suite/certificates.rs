//! Which certificate a host is served with, and when another is ordered.

mod authority;
mod faults;
mod world;

use std::time::Duration;

use controller_core::NodeDescription;
use controller_core::object::routing::{Issued, Issuer, RouteSettings, Routing, RoutingChange};
use controller_core::routes::certificates::routers::Delivery;
use controller_core::routes::certificates::{self, account};

use self::authority::{DAY, HOUR};
use self::world::{PRIVATE, PUBLIC, STAGING, World};

const WWW: &str = "www.shop.com";
const API: &str = "api.shop.com";
const ANY: &str = "*.shop.com";

fn started(routes: &[&str]) -> World {
    let mut world = World::new(0, routes);
    world.turn(HOUR);
    world
}

fn served(world: &World, host: &str) -> Issued {
    world.host(host).served().expect("every host has some certificate").1.clone()
}

fn orders(world: &World, url: &str) -> usize {
    world.authorities[url].orders.len()
}

#[test]
fn trying_another_directory_replaces_nothing_and_going_back_replaces_what_it_issued() {
    for other in [STAGING, PRIVATE, ""] {
        let mut world = started(&["www.shop.com=80"]);
        let first = served(&world, WWW);
        world.set_directory(other);
        world.set_routes(0, &["www.shop.com=80", "api.shop.com=80"]);
        world.turn(HOUR);
        assert_eq!(served(&world, WWW), first);
        assert_eq!(served(&world, API).directory().unwrap_or_default(), other);
        world.set_directory(PUBLIC);
        world.turn(HOUR);
        let second = served(&world, API);
        assert_eq!(second.directory(), Some(PUBLIC));
        world.set_directory(other);
        world.turn(HOUR);
        assert_eq!([served(&world, WWW), served(&world, API)], [first, second]);
        assert_eq!(orders(&world, PUBLIC), 2);
    }
}

#[test]
fn a_staging_certificate_is_served_only_when_no_better_one_is_left() {
    let mut world = started(&["www.shop.com=80"]);
    let first = served(&world, WWW);
    world.set_directory(STAGING);
    world.turn(70 * DAY);
    assert_eq!((served(&world, WWW), orders(&world, STAGING)), (first, 1));
    assert!(world.host(WWW).problem().is_some_and(|problem| problem.error.contains("staging")));
    world.turn(21 * DAY);
    assert_eq!(served(&world, WWW).directory(), Some(STAGING));
}

#[test]
fn a_certificate_outlasts_the_internal_ca_and_the_removal_of_its_route() {
    let mut world = started(&["www.shop.com=80"]);
    let first = served(&world, WWW);
    world.set_routes(0, &["www.shop.com=80,tls=internal"]);
    world.turn(HOUR);
    assert_eq!(served(&world, WWW).issuer, Issuer::Internal);
    world.set_routes(0, &[]);
    world.turn(DAY);
    world.set_routes(0, &["www.shop.com=80"]);
    world.turn(HOUR);
    assert_eq!((served(&world, WWW), orders(&world, PUBLIC)), (first, 1));
    world.set_routes(0, &[]);
    world.turn(90 * DAY);
    assert!(world.routing().hosts.is_empty());
}

#[test]
fn hosts_below_a_wildcard_use_its_certificate_for_as_long_as_that_is_renewed() {
    let mut world = started(&["*.shop.com=80", "api.shop.com/v2=80"]);
    world.turn(70 * DAY);
    assert_eq!((served(&world, API), orders(&world, PUBLIC)), (served(&world, ANY), 2));
    assert!(!world.host(API).is_pending());
    let wildcard = served(&world, ANY);
    world.faults.validations_fail = true;
    world.set_routes(0, &["api.shop.com/v2=80"]);
    world.turn(HOUR);
    assert_eq!(served(&world, API), wildcard, "until it has its own");
    assert!(certificates::in_use(&world.cluster.state).contains_key(ANY));
    world.faults.validations_fail = false;
    world.turn(HOUR);
    assert_eq!(world.host(API).served().map(|(owner, _)| owner), Some(API));
}

#[test]
fn renewal_information_moves_the_renewal_but_never_close_to_the_expiry() {
    let mut world = started(&["www.shop.com=80"]);
    world.advise(WWW, 200 * DAY);
    world.turn(74 * DAY);
    assert_eq!(orders(&world, PUBLIC), 1);
    world.turn(2 * DAY);
    assert_eq!(orders(&world, PUBLIC), 2);
    for _ in 0..5 {
        world.advise(WWW, Duration::ZERO);
        world.turn(HOUR);
    }
    assert_eq!(orders(&world, PUBLIC), 4, "three a week");
    world.change(RoutingChange::Renew(vec![WWW.into()]));
    world.turn(HOUR);
    assert_eq!(orders(&world, PUBLIC), 5, "which leaves room for an administrator");
}

#[test]
fn a_private_directory_renews_short_lived_certificates_as_often_as_they_need_it() {
    let mut world = World::new(0, &["www.shop.com=80"]);
    world.lifetime = DAY;
    world.set_directory(PRIVATE);
    for _ in 0..14 * 24 {
        world.turn(HOUR);
        assert!(world.now() < served(&world, WWW).expires_at);
    }
}

#[test]
fn the_account_and_the_certificates_of_an_older_generation_stay_in_use() {
    let mut world = World::new(0, &["www.shop.com=80"]);
    let account = format!(r#"{{"account":{{"directory":"{PUBLIC}","email":"","credentials":"old"}}}}"#);
    world.change(serde_json::from_str(&account).expect("an old command"));
    let issued = world.certificate(Issuer::Acme(PUBLIC.into()), world.now());
    world.change(RoutingChange::Issued(WWW.into(), issued.clone()));
    let stored = serde_json::to_string(world.routing()).expect("it can be stored");
    for new in
        ["directories", "spares", "must_renew", "advised_at", "key_id", "acme_binding", "acme_rate_limits"]
    {
        assert!(!stored.contains(new), "{new} in {stored}");
    }
    assert_eq!(&serde_json::from_str::<Routing>(&stored).expect("it can be read"), world.routing());
    let settings = RouteSettings { acme_email: "ops@shop.com".into(), ..world.routing().settings.clone() };
    world.change(RoutingChange::Settings(settings));
    world.turn(HOUR);
    let account = account::usable(world.routing()).expect("it was stored");
    assert_eq!((&*account.credentials.0, account.email.as_str()), ("old", "ops@shop.com"));
    assert_eq!(served(&world, WWW), issued);
}

#[test]
fn only_agents_that_can_acknowledge_a_challenge_are_waited_for() {
    let mut cluster = crate::cluster::Cluster::empty();
    let of = |agent_generation| NodeDescription { agent_generation, ..NodeDescription::default() };
    cluster.join_with("old", of(6));
    cluster.join_with("slow", of(7));
    let quick = cluster.join_with("quick", of(7));
    let delivery = Delivery::of(&cluster.state, |node| *node == quick);
    assert_eq!(
        [&delivery.acknowledged, &delivery.awaited, &delivery.too_old],
        [&["quick"], &["slow"], &["old"]]
    );
    assert_eq!(delivery.gaps().as_deref(), Some("the challenge has not reached the router on node slow"));
}
