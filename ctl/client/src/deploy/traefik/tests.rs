//! Labels as people write them, and the routes or warnings that come of them.

use super::*;

const HASH: &str = "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";
const PORT: &str = "services.web.loadbalancer.server.port=80";

/// A service in YAML. Each line is a label without `traefik.http.`.
fn service(name: &str, keys: &str, lines: &str) -> String {
    let label = |line: &str| format!("'traefik.http.{}'", line.trim().replace("HASH", HASH));
    let labels: Vec<String> = lines.lines().map(label).collect();
    format!("  {name}: {{image: a, deploy: {{labels: [{}]}}, {keys}}}\n", labels.join(", "))
}

fn translated(services: &str, cluster: &[ServiceSpec]) -> Translated {
    let directory = tempfile::tempdir().unwrap();
    let project = crate::project::tests::load(directory.path(), &format!("services:\n{services}"));
    let mut stack = project.translate().unwrap();
    crate::deploy::routes::add(&project, &mut stack, &[]).unwrap();
    add(&project, &mut stack, cluster);
    stack
}

fn routes(stack: &Translated) -> Vec<String> {
    specs(stack).flat_map(|spec| &spec.routes).map(proto::v1::Route::notation).collect()
}

/// The routes of a service `web` on port 80, beside a service `auth`.
#[track_caller]
fn served(lines: &str) -> Vec<String> {
    let stack = translated(&(service("web", "", &format!("{PORT}\n{lines}")) + "  auth: {image: b}"), &[]);
    assert_eq!(stack.warnings(), [""; 0]);
    routes(&stack)
}

/// The warning for a service `web` on port 80, which gets no route.
#[track_caller]
fn refused(lines: &str) -> String {
    let stack = translated(&service("web", "", &format!("{PORT}\n{lines}")), &[]);
    assert_eq!(routes(&stack), [""; 0], "{lines}");
    stack.warnings().concat()
}

#[test]
fn rules_and_entry_points_give_addresses() {
    assert_eq!(served("routers.a.rule=Host(`A.test`)"), ["a.test=80,allow-http"]);
    assert_eq!(served("routers.a.rule=Host(`a.test`)\nrouters.a.entryPoints=web"), ["a.test=80,tls=off"]);
    assert_eq!(
        served("routers.a.rule=Host(`a.test`,`b.test`)\nrouters.a.tls.certresolver=le"),
        ["a.test=80", "b.test=80"]
    );
    assert_eq!(
        served(
            "routers.a.rule=Host(\"a.test\") && (PathPrefix(`/api/`) || PathPrefix(`/docs`))
             routers.a.entrypoints=websecure"
        ),
        ["a.test/api=80", "a.test/docs=80"]
    );
}

#[test]
fn a_pair_of_routers_for_http_and_https_is_one_route() {
    let pair = "routers.a.rule=Host(`a.test`)\nrouters.a.entrypoints=http
                routers.b.rule=Host(`a.test`)\nrouters.b.entrypoints=https";
    assert_eq!(served(pair), ["a.test=80,allow-http"]);
    assert_eq!(served(&format!("{pair}\nrouters.a.middlewares=https-redirect@file")), ["a.test=80"]);
    let protected =
        format!("{pair}\nrouters.b.middlewares=m\nmiddlewares.m.ipwhitelist.sourcerange=10.0.0.0/8");
    assert_eq!(served(&protected), ["a.test=80,allow-ip=10.0.0.0/8"]);
}

#[test]
fn middlewares_give_options() {
    for (middleware, options) in [
        ("ipAllowList.sourceRange=10.0.0.0/8, ::1", "allow-ip=10.0.0.0/8,allow-ip=::1"),
        ("basicauth.users=ann:HASH", "basic-auth=shop_traefik-m"),
        ("forwardauth.address=http://auth:9091/verify", "forward-auth=http://shop_auth:9091/verify"),
        ("compress=true", "compress"),
        ("stripprefix.prefixes=/other,/api", "strip-prefix"),
        ("ratelimit.average=100", "rate=100/1s"),
        ("buffering.maxRequestBodyBytes=2000", "max-body=2000"),
        ("headers.stsSeconds=60", "response-header=strict-transport-security:max-age=60"),
        ("headers.customRequestHeaders.X-Shop=open", "request-header=x-shop:open"),
    ] {
        let lines = format!(
            "routers.a.rule=Host(`a.test`) && PathPrefix(`/api`)\nrouters.a.tls=true\nrouters.a.middlewares=all@swarm
             middlewares.all.chain.middlewares=m@docker\nmiddlewares.m.{middleware}"
        );
        assert_eq!(served(&lines), [format!("a.test/api=80,{options}")]);
    }
    let www =
        "routers.a.rule=Host(`a.test`) || Host(`www.a.test`)\nrouters.a.tls=true\nrouters.a.middlewares=m
               middlewares.m.redirectregex.regex=^https://www\\.(.*)
               middlewares.m.redirectregex.replacement=https://$${1}";
    assert_eq!(served(www), ["a.test=80", "www.a.test,redirect=https://a.test,redirect-status=307"]);
}

#[test]
fn the_users_of_a_label_become_one_secret() {
    let lines = "routers.a.rule=Host(`a.test`,`b.test`)\nrouters.a.middlewares=m
                 middlewares.m.basicauth.users=ann:HASH,bob:HASH";
    let stack = translated(&service("web", "expose: [80]", lines), &[]);
    let [secret] = &stack.spec.files[..] else { panic!("not one secret") };
    assert_eq!(secret.value.as_ref().unwrap().data, format!("ann:{HASH}\nbob:{HASH}\n").into_bytes());
}

#[test]
fn a_service_gets_no_route_if_one_router_would_lose_a_protection() {
    let both = "routers.site.rule=Host(`a.test`)\nrouters.admin.rule=Host(`a.test`) && PathPrefix(`/admin/`)";
    let with = |middleware: &str| format!("routers.admin.middlewares=m\nmiddlewares.m.{middleware}");
    for (more, reason) in [
        ("routers.admin.middlewares=sso@file".to_owned(), "sso@file, which this file does not define"),
        ("routers.admin.entrypoints=vpn".to_owned(), "entry point vpn"),
        ("routers.admin.tls.options=mtls@file".to_owned(), "tls.options"),
        (with("digestauth.users=a:b:c"), "no digestauth"),
        (with("plugin.geoblock.countries=CH"), "no plugin"),
        (with("basicauth.usersfile=/users"), "basic-auth=SECRET"),
        (with("basicauth.users=ann:plain"), "users cannot be used"),
        (with("ipallowlist.sourcerange=,"), "allows no address"),
        (
            with("ipallowlist.sourcerange=::1\nmiddlewares.m.ipallowlist.ipstrategy.depth=2"),
            "ipstrategy.depth",
        ),
        (with("forwardauth.address=http://elsewhere/verify"), "asks elsewhere"),
        (with("chain.middlewares=m,m"), "more than 64 middlewares"),
    ] {
        let said = refused(&format!("{both}\n{more}"));
        assert!(said.contains(reason) && said.contains("x-route: ["), "{said}");
    }
    for rule in ["ClientIP(`10.0.0.0/8`)", "!PathPrefix(`/admin`)", "Path(`/up`)", "Method(`GET`)"] {
        assert!(refused(&format!("routers.a.rule=Host(`a.test`) && {rule}")).contains("in its rule"));
    }
}

#[test]
fn paths_and_priorities_that_would_let_more_in_are_refused() {
    let lines = |prefix: &str, protected: &str| {
        format!(
            "routers.site.rule=Host(`a.test`)\nrouters.part.rule=Host(`a.test`) && PathPrefix(`{prefix}`)
             routers.{protected}.middlewares=m\nmiddlewares.m.ipallowlist.sourcerange=::1"
        )
    };
    assert_eq!(served(&lines("/admin/", "part")).len(), 2);
    assert_eq!(served(&lines("/public", "site")).len(), 2);
    assert!(refused(&lines("/shop.v1.", "site")).contains("only whole segments"));
    assert!(refused(&lines("/admin", "part")).contains("all that starts with /admin"));
    assert!(refused(&(lines("/public", "site") + "\nrouters.site.priority=900")).contains("site wins over"));
}

#[test]
fn a_router_of_another_service_may_be_a_protection() {
    let guard =
        service("guard", "", "routers.g.rule=Host(`a.test`) && PathPrefix(`/admin`)\nrouters.g.service=web");
    let stack =
        translated(&(guard + &service("web", "", &format!("{PORT}\nrouters.a.rule=Host(`a.test`)"))), &[]);
    assert_eq!(routes(&stack), [""; 0]);
    assert_eq!(stack.warnings().len(), 2);
}

#[test]
fn labels_are_left_alone_where_traefik_runs_or_the_file_says_otherwise() {
    let lines = "routers.a.rule=Host(`a.test`)";
    let web = service("web", "expose: [80]", lines);
    let traefik = specs(&translated("  proxy: {image: 'traefik:v3'}", &[])).next().unwrap().clone();
    let elsewhere = ServiceSpec { labels: <_>::default(), ..traefik.clone() };
    for stack in [
        translated(&format!("{web}  proxy: {{image: 'traefik:v3'}}"), &[]),
        translated(&web, &[elsewhere]),
        translated(&service("web", "expose: [80], x-route: []", lines), &[]),
        translated(&service("web", "expose: [80], labels: [traefik.enable=false]", lines), &[]),
    ] {
        assert_eq!([routes(&stack), stack.warnings()].concat(), [""; 0]);
    }
    // The deploy that removes Traefik from its stack brings the routes.
    assert_eq!(routes(&translated(&web, &[traefik])), ["a.test=80,allow-http"]);
}

#[test]
fn what_is_not_served_is_named_with_the_route_to_write() {
    let warning = |services: &str| translated(services, &[]).warnings().concat();
    let rule = "routers.a.rule=Host(`a.test`)\nrouters.a.tls=true";
    assert!(warning(&service("web", "", rule)).contains("Write x-route: 'a.test=PORT'"));
    assert!(warning(&service("web", "ports: ['80:80']", rule)).contains("publishes port 80"));
    assert!(
        warning("  web: {image: a, labels: ['traefik.frontend.rule=Host:a.test']}").contains("Traefik 1")
    );
    assert!(warning("  web: {image: a, labels: [traefik.enable=true]}").contains("x-route: HOST=PORT"));
    let picked =
        |by: &str| service("web", &format!("expose: [80], labels: [traefik.constraint-label={by}]"), rule);
    assert!(warning(&picked("intranet")).contains("private Traefik"));
    assert_eq!(warning(&picked("traefik-public")), "");
    let open = service("web", "x-route: a.test=80", &format!("{rule}\nrouters.a.middlewares=sso@file"));
    assert!(warning(&open).contains("lets everybody in at a.test"));
}

#[test]
fn no_rule_makes_the_parser_panic_or_run_long() {
    let pieces =
        ["Host(`a`)", "Host(`a`,`b`)", "PathPrefix(", "`é", "\"", "`", ",", "&&", "||", "!", "(", ")", " "];
    let mut seed: usize = 27;
    let mut read = 0;
    for _ in 0..20_000 {
        let mut piece = |_| {
            seed = seed.wrapping_mul(1_103_515_245).wrapping_add(12_345);
            pieces[(seed >> 16) % pieces.len()]
        };
        read += usize::from(rule::parse(&(0..5).map(&mut piece).collect::<String>()).is_some());
    }
    assert!(read > 0);
    assert_eq!(rule::parse(&"(".repeat(100_000)), None);
    assert_eq!(rule::parse(&["Host(`a`,`b`)"; 1000].join("&&")), None);
}
