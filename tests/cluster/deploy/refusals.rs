//! What is refused or warned of before anything has changed.

use itest::dev::Dev;
use itest::host::Host;

use super::Project;

const FIRST: &str = "services:\n  first:\n    image: roadstead/hello\n";

#[test]
fn a_stack_that_would_be_refused_half_way_changes_nothing() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    let app = Project::new(&dev, &host, "app");
    app.ctl("service create --name other --publish 8080:80 roadstead/hello");
    app.ctl("service create --name app_taken roadstead/hello");
    let before = (app.names("service"), app.names("network"));
    app.refused("deploy -y", 6, "compose.yaml");
    let second =
        |rest: &str| format!("{FIRST}  second:\n    image: roadstead/hello\n    depends_on: [first]\n{rest}");
    let cases = [
        (
            second("    ports: ['8080:80']\n"),
            4,
            "service app_second: port 8080/tcp is already published by service other",
        ),
        (
            second("    secrets: [key]\nsecrets:\n  key:\n    external: true\n"),
            3,
            "there is no secret key; create it first, with `ctl secret create`",
        ),
        (
            second("    networks: [public]\nnetworks:\n  public:\n    external: true\n"),
            3,
            "there is no network public; create it first, with `ctl network create --driver overlay`",
        ),
        (second("    network_mode: container:other\n"), 6, "compose.yaml:7: services.second.network_mode"),
        (
            second(
                "    volumes: [{type: bind, source: ./app.conf, target: /a, bind: {create_host_path: false}}]\n",
            ),
            6,
            "compose.yaml:7: ./app.conf does not exist",
        ),
        (format!("{FIRST}    profiles: [live]\n"), 6, "app has no service to deploy"),
        (second("    imagee: x\n"), 6, "compose.yaml:7"),
        (FIRST.replace("first", "taken"), 4, "service app_taken exists but is not part of this stack"),
    ];
    for (file, code, text) in cases {
        app.write("compose.yaml", &file);
        app.refused("deploy -y", code, text);
    }
    app.write("compose.yaml", FIRST);
    app.refused("deploy", 2, "use --yes");
    app.refused("stack rm app", 3, "there is no stack \"app\"");
    assert!(app.ctl("stack plan").contains("app: 1 service is new, 1 network is new"));
    assert_eq!((app.names("service"), app.names("network")), before);
    assert_eq!(app.names("stack"), [""; 0]);
}

#[test]
fn a_route_that_would_not_be_served_gets_a_warning() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    let app = Project::new(&dev, &host, "app");
    let said = |line: &str| String::from_utf8_lossy(&app.attempt(line).stderr).into_owned();
    let plan = |keys: &str| {
        app.write("compose.yaml", &format!("{FIRST}    {keys}\n"));
        said("stack plan")
    };
    assert!(!plan("x-route: a.test=80").contains("warning"));
    assert!(plan("x-routes: [a.test=80]").contains("compose.yaml:4: services.first.x-routes: ignored"));
    assert!(plan("deploy: {x-route: a.test=80}").contains("services.first.deploy.x-route: ignored"));

    assert!(!said("service create -d --name proxy --publish 443:80 roadstead/hello").contains("warning"));
    let warning = "service proxy shares port 443 with routes such as a.test";
    assert!(plan("x-route: a.test=80").contains(warning));
    assert!(said("service create -d --name web --route a.test=80 roadstead/hello").contains(warning));
    assert!(!plan("ports: ['8080:80']").contains("warning"), "this stack has no part in it");
}

#[test]
fn a_stack_gives_a_user_no_more_than_services_do() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    let app = Project::new(&dev, &host, "app");
    for (user, rights) in
        [("viewer", "viewer"), ("operator", "operator"), ("narrow", "operator --service app_*")]
    {
        app.ctl(&format!("user create {user} --role {rights} --out {user}"));
    }
    let [viewer, operator, narrow] = ["viewer", "operator", "narrow"].map(|user| Project {
        contexts: app.folder.join(user),
        folder: app.folder.clone(),
        ..app
    });
    let mounts = format!(
        "{FIRST}    volumes: ['/etc:/host:ro']\n    deploy: {{ update_config: {{ monitor: 1s }} }}\n"
    );
    app.write("compose.yaml", &mounts);
    viewer.refused("stack plan", 8, "needs the role operator");
    narrow.refused("stack plan", 8, "may not change stack app");
    operator.refused("deploy -y", 8, "may not use mount=/etc");
    app.ctl("deploy -y");
    app.edit("compose.yaml", "    volumes: ['/etc:/host:ro']\n", "");
    operator.ctl("deploy -y");
    operator.refused("stack rollback -y app", 8, "may not use mount=/etc");
    assert!(viewer.ctl("stack revisions app").contains("operator"));
    assert!(app.ctl("audit ls").contains("stack app"));
    app.write("compose.yaml", "services: {web: {build: {dockerfile_inline: FROM scratch}}}");
    narrow.refused("deploy -y", 8, "services.web.build: user narrow may only change services app_*");
    operator.ctl("stack rm app");
}
