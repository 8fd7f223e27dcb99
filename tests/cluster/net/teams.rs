//! What the tasks of a restricted user reach, on their own node and on another.

use itest::{programs, wait};

use crate::SOON;
use crate::app::{App, on_nodes};

/// Creates a service that answers with its name on port 80.
fn serve(app: &App<'_>, name: &str, node: &str, flags: &str) {
    let line = format!(
        "service create --detach --name {name} --stop-signal KILL --constraint node.hostname=={node}{flags} busybox sh -c"
    );
    programs::succeed(
        app.command(&line).arg(format!("mkdir /w; echo {name} >/w/index.html; httpd -f -h /w")),
    );
    app.runs_on(name);
}

fn addresses(app: &App<'_>, from: &str, name: &str) -> Vec<String> {
    let said = app.sh(&format!("{from}.1"), &format!("timeout 2 nslookup {name}. || true"));
    let all = said.lines().filter_map(|line| line.strip_prefix("Address: "));
    all.map(|address| if address.contains(':') { format!("[{address}]") } else { address.to_owned() })
        .collect()
}

/// Waits until all targets answer with `expected`; `-` is no answer.
#[track_caller]
fn reaches(app: &App<'_>, from: &str, targets: &str, expected: &str) {
    let script = format!("set -f; for to in {targets}; do timeout 2 wget -qO- http://$to/ || echo -; done");
    wait::until(&format!("{from} gets {expected} from {targets}"), SOON, || {
        let said = app.sh(&format!("{from}.1"), &script);
        if said.lines().eq(targets.split(' ').map(|_| expected)) { Ok(()) } else { Err(said) }
    });
}

/// The virtual addresses of a service and those of its task, of both families.
fn all_addresses(app: &App<'_>, name: &str) -> String {
    wait::until("its names resolve", SOON, || {
        let all = [addresses(app, "near", name), addresses(app, "near", &format!("tasks.{name}"))].concat();
        if all.len() == 4 { Ok(all.join(" ")) } else { Err(format!("{all:?}")) }
    })
}

fn create_services(app: &App<'_>) {
    app.ctl("network rm ingress");
    app.ctl("network create --driver overlay --ipv6 ingress");
    app.ctl("network create --driver overlay both");
    let stack = " --label com.docker.stack.namespace=blog";
    serve(app, "near", "n0", " --publish 8001:80");
    serve(app, "far", "n1", " --publish 8002:80 --route far.test=80,tls=off");
    serve(
        app,
        "shop",
        "n1",
        " --network ingress --network both --publish 8003:80 --label com.docker.stack.namespace=shop",
    );
    serve(app, "blog-db", "n1", stack);
    serve(
        app,
        "blog",
        "n0",
        &format!("{stack} --network name=ingress,alias=bank --network both --route blog.test=80,tls=off"),
    );
}

#[test]
fn a_team_reaches_only_its_stack_its_networks_and_what_is_published() {
    on_nodes(2, |app| {
        create_services(app);
        // A list of services makes no team: its services go on reaching each other.
        app.ctl("user create old --role operator --service blog* --out old");
        let others = ["near", "far", "shop"].map(|name| (name, all_addresses(app, name)));
        others.iter().for_each(|(name, at)| reaches(app, "blog", at, name));
        reaches(app, "far", "bank", "blog");
        let task = app.cluster.running("blog")[0]["id"].clone();

        app.ctl("user create ann --role operator --stack blog --out ann");
        app.ctl("user create bob --role operator --stack shop --out bob");
        let own = all_addresses(app, "blog-db");
        for ((name, at), port) in others.iter().zip(8001..) {
            reaches(app, "blog", at, "-");
            reaches(
                app,
                "blog",
                &format!("{}:{port} {}:{port}", app.hosts[0].address(), app.hosts[1].address()),
                name,
            );
            reaches(app, "near", at, name);
        }
        reaches(app, "blog", &format!("blog-db {own}"), "blog-db");
        reaches(app, "shop", &own, "-");
        reaches(app, "blog", "shop", "shop");
        reaches(app, "far", "blog", "blog");
        reaches(app, "blog-db", "bank", "blog");
        for (from, name) in
            [("blog", "near"), ("blog", "tasks.far.ingress"), ("blog-db", "shop"), ("far", "bank")]
        {
            assert_eq!(addresses(app, from, name), [""; 0], "{from} resolves {name}");
        }
        for name in ["far", "blog"] {
            let route = format!("wget -qO- --header 'Host: {name}.test' http://{}/", app.hosts[1].address());
            assert_eq!(app.sh("blog.1", &route).trim(), name);
        }
        assert_eq!(app.ctl("service run blog wget -qO- http://blog-db/").trim(), "blog-db");

        // A build's steps are on their node's default bridge.
        let near = &others[0].1;
        let step =
            format!("set -f; for to in {near}; do if timeout 1 wget -qO- http://$to/; then exit 1; fi; done");
        app.write(
            "Dockerfile",
            format!("FROM busybox\nRUN wget -O- http://{}:8001/ && {{ {step}; }}", app.hosts[0].address()),
        );
        app.ctl("build --node n0 .");

        app.cluster.nodes[0].kill_agent();
        app.cluster.nodes[0].start_agent();
        app.cluster.wait_for_success("exec blog.1 true");
        reaches(app, "blog", near, "-");
        let rules = programs::succeed(app.hosts[0].command("nft").args([
            "list",
            "chain",
            "inet",
            "roadstead",
            "teams",
        ]));
        assert!(rules.contains("meta mark . ip saddr @grouped4"), "{rules}");
        app.ctl("user rm ann");
        // Once the node knows this later service, it knows of the removal too.
        serve(app, "later", "n0", " --label com.docker.stack.namespace=blog");
        reaches(app, "blog", "later", "later");
        reaches(app, "blog", near, "-");
        assert_eq!(app.cluster.running("blog")[0]["id"], task);
        app.ctl("service update --force --update-monitor 1s blog");
        reaches(app, "blog", &format!("near {near}"), "near");
    });
}

#[test]
fn the_status_names_a_team_on_a_default_bridge() {
    on_nodes(1, |app| {
        app.ctl("network rm ingress");
        serve(app, "blog", "n0", " --label com.docker.stack.namespace=blog");
        app.ctl("user create ann --role operator --stack blog --out ann");
        let said = programs::said(&programs::output(&mut app.command("status")));
        assert!(said.contains("on the default bridge of node n0"), "{said}");
    });
}
