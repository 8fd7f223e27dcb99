//! From a production file to the stack of its preview.

use super::*;
use crate::Project;

const FILE: &str = r#"
name: shop
services:
  web:
    image: web
    ports: ["8080:80"]
    deploy: {replicas: 3}
    x-follow: 5m
    x-route: ["shop.test,tls=secret:cert", "*.shop.test"]
    environment: {A: "https://shop.test/shop.test", B: "me@shop.test,db.shop.test,shop.test", C: "https://u:p@shop.test"}
    networks: {proxy: {}, back: {ipv4_address: 10.9.0.9}}
    secrets: [stripe]
    depends_on: [mail]
    volumes: ["data:/a", "media:/b", "share:/c", "/srv/uploads:/d", "/etc/localtime:/etc/localtime"]
  log: {image: log, deploy: {mode: global}, volumes: ["/srv/uploads:/d:ro"], networks: [back]}
  mail: {image: mail, x-schedule: "0 3 * * *", deploy: {mode: replicated-job}}
volumes:
  data: {name: shopdata, driver: cluster, driver_opts: {size: 1g, copies: 1}, x-backup: {to: /backups, secret: restic}}
  media: {external: true}
  share: {driver_opts: {type: nfs, device: ":/share"}}
networks: {proxy: {external: true}, back: {name: back, ipam: {config: [{subnet: 10.9.0.0/24}]}}}
secrets: {stripe: {external: true}, restic: {file: absent}, cert: {file: absent}}
"#;

#[test]
fn a_preview_keeps_nothing_that_production_has() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("compose.yaml"), FILE).unwrap();
    std::fs::write(
        dir.path().join("compose.preview.yaml"),
        "services: {web: {environment: {D: $ROADSTEAD_PREVIEW}}}",
    )
    .unwrap();
    let options = compose::Options {
        working_dir: dir.path().into(),
        preview: Some("pr-1".into()),
        ..Default::default()
    };
    let project = Project::load(&options).unwrap();
    let mut stack = project.translate().unwrap();
    crate::deploy::routes::add(&project, &mut stack, &[]).unwrap();
    rewrite(&mut stack, project.files.preview().unwrap(), &PreviewOptions::default());

    let [log, web] = &Vec::from_iter(stack.spec.services.into_iter().filter_map(|service| service.spec))[..]
    else {
        panic!("the job is left out")
    };
    assert_eq!((log.mode(), log.replicas, log.autoscale.as_deref()), (Mode::Replicated, 1, None));
    assert_eq!(
        (web.replicas, web.autoscale.as_deref(), web.follow.as_deref(), web.ports.len()),
        (1, Some("min=0,max=1"), None, 0)
    );
    assert_eq!(
        Vec::from_iter(web.routes.iter().map(|route| (&*route.host, route.port))),
        [("pr-1.shop.test", Some(80))]
    );
    let container = web.container.as_ref().unwrap();
    assert_eq!(
        container.env,
        [
            "A=https://pr-1.shop.test/shop.test",
            "B=me@shop.test,db.shop.test,pr-1.shop.test",
            "C=https://u:p@pr-1.shop.test",
            "D=pr-1"
        ]
    );
    assert_eq!((&*container.files[0].source, stack.spec.files.len()), ("stripe.preview", 0));
    assert_eq!(
        Vec::from_iter(stack.spec.networks.iter().map(|it| (&*it.name, it.pools.len()))),
        [("shop-pr-1_back", 0), ("shop-pr-1_proxy", 0)]
    );
    let shown = |mount: &Mount| format!("{} {:?} {}", mount.source, mount.driver_options, mount.read_only);
    let mounts = [web, log].into_iter().flat_map(|spec| &spec.options).flat_map(|options| &options.mounts);
    let uploads = place::name("shop-pr-1", "/srv/uploads");
    let expected = [
        r#"shop-pr-1_data {"size": "1g"} false"#,
        "shop-pr-1_media {} false",
        "shop-pr-1_share {} false",
        &format!("{uploads} {{}} false"),
        "/etc/localtime {} true",
        &format!("{uploads} {{}} true"),
    ];
    assert_eq!(Vec::from_iter(mounts.map(shown)), expected);
}

#[test]
fn below_a_preview_domain_each_host_is_one_label_of_its_own() {
    let renamed = |routed: &str| {
        let preview = Preview { of: "my_shop".into(), label: "pr-1".into(), notes: Vec::new() };
        let mut text = routed.to_owned();
        Hosts::new(&routed.split(' ').collect(), &preview, "*.P.test.").replace(&mut text);
        text
    };
    assert_eq!(renamed("shop.test"), "my-shop-pr-1.p.test");
    assert_eq!(
        renamed("api.a.test www.a.test www.b.test"),
        "my-shop-pr-1-api.p.test my-shop-pr-1-www-a-test.p.test my-shop-pr-1-www-b-test.p.test"
    );
    let long = renamed(&format!("{0}1.test {0}2.test", "a".repeat(60)));
    let (one, other) = long.split_once(' ').unwrap();
    assert!(one != other && one.find('.') == Some(63), "{long}");
}
