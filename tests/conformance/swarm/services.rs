//! `docker service`, `node`, `secret`, `config` and `swarm`.

use itest::dev::Dev;
use itest::host::Host;
use itest::registry::{ADDRESS, PASSWORD, Registry, USER};
use itest::{image, wait};
use serde_json::json;

use super::{IDLE, client, with_cluster, words};
use crate::{Docker, SOON, scratch, socket};

#[test]
fn a_service_is_created_scaled_updated_rolled_back_and_removed() {
    with_cluster("swsvc", |dev, docker, image| {
        let create = format!(
            "service create --name web --replicas 2 -e WORD=one -p 80 --label a=b --limit-memory 64m --update-monitor 1s \
             --update-parallelism 0 --rollback-monitor 1s --rollback-parallelism 0 {image} sh -c"
        );
        docker.until("converged", &[&words(&create)[..], &[IDLE]].concat());
        assert_eq!(dev.running("web").len(), 2);
        let row = docker
            .line("service ls --filter label=a=b --format {{.Name}},{{.Replicas}},{{.Image}},{{.Ports}}");
        assert_eq!(row, format!("web,2/2,{image},*:30000->80/tcp"));
        assert!(docker.line("service inspect --pretty web").contains("64MiB"));
        logs(docker);
        assert_eq!(docker.line("ps -q --filter label=com.docker.swarm.service.name=web").lines().count(), 2);

        let first = docker.tasks("web");
        docker.until("converged", &words("service scale web=3"));
        assert_eq!(docker.tasks("web")[..2], first, "scaling replaces no task");
        docker.until("converged", &words("service update --env-add WORD=two web"));
        let service = &docker.json(&["service", "inspect", "web"])[0];
        let env = |spec: &str| &service[spec]["TaskTemplate"]["ContainerSpec"]["Env"];
        assert_eq!((env("Spec"), env("PreviousSpec")), (&json!(["WORD=two"]), &json!(["WORD=one"])));
        assert!(docker.line("service logs web").contains("| out two"));
        docker.until("converged", &words("service rollback web"));
        let env = docker.line("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Env}} web");
        assert_eq!(env, "[WORD=one]");
        // The finished rollback must not be taken for the end of this change.
        docker.until("converged", &words("service scale web=4"));
        assert_eq!(dev.running("web").len(), 4);

        let (has_succeeded, said) = docker.follow(&words("service update --entrypoint /missing web"));
        assert!(!has_succeeded && said.contains("service update paused"), "{said}");
        docker.refuses(&format!("service create -d --name web {image}"), "web");
        assert_eq!(docker.line("service rm web"), "web");
        docker.refuses("service inspect web", "no such service");
    });
}

fn logs(docker: &Docker) {
    let output = docker.attempt(&words("service logs --timestamps web"));
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(out.contains(" web.2.") && out.matches("| out one\n").count() == 2, "{out}{err}");
    assert_eq!(err.matches("| err one\n").count(), 2, "{err}");
    assert_eq!(docker.line(&format!("service logs --raw {}", docker.tasks("web")[0])), "out one");
}

#[test]
fn nodes_jobs_and_services_of_ctl() {
    with_cluster("swnode", |dev, docker, image| {
        nodes(dev, docker);
        let job = format!("service create --name job --mode replicated-job --replicas 2 {image} true");
        docker.until("job complete", &words(&job));
        assert_eq!(docker.line("service ls --filter name=job --format {{.Replicas}}"), "0/2 (2/2 completed)");
        let all = format!(
            "service create --name all --mode global --constraint node.platform.os==linux --update-monitor 1s {image} sh -c"
        );
        docker.until("converged", &[&words(&all)[..], &[IDLE]].concat());
        assert!(docker.line("node ps --format {{.Name}}").contains("all."));

        // What Docker's API cannot express survives a change made through it.
        dev.ctl(&words("service create --name own --device /dev/null:/dev/void --publish 8080-8081:80-81 roadstead/hello"));
        let before = docker.tasks("own");
        docker.line("service scale -d own=2");
        wait::until("both tasks run", SOON, || match dev.running("own").len() {
            2 => Ok(()),
            count => Err(format!("{count} run")),
        });
        assert_eq!(docker.tasks("own")[..1], before);

        let odd = format!("service create -d --credential-spec file://x {image}");
        docker.until("CredentialSpec.File is not supported", &words(&odd));
        docker.refuses(&format!("service create -d --isolation hyperv {image}"), "invalid isolation");
        docker.refuses(
            &format!("service create -d --network host --network ingress {image}"),
            "cannot be combined",
        );
        docker.refuses("swarm init", "already part of a swarm");
        docker.refuses("swarm leave", "participating as a manager");
    });
}

fn nodes(dev: &Dev<'_>, docker: &Docker) {
    let name = crate::text(&dev.json(&["node", "ls"])[0], "name");
    let row = || docker.line("node ls --format {{.Hostname}},{{.Self}},{{.Status}},{{.Availability}}");
    assert_eq!(row(), format!("{name},true,Ready,Active"));
    docker.line(&format!("node update --availability pause --label-add zone=a {name}"));
    assert_eq!(row(), format!("{name},true,Ready,Pause"));
    assert_eq!(docker.line("node ls --filter node.label=zone=a --format {{.Hostname}}"), name);
    docker.line(&format!("node update --availability active --label-rm zone {name}"));
    assert_eq!(docker.json(&["node", "inspect", "self"])[0]["Spec"]["Labels"], json!({}));
    assert!(docker.line("node inspect --pretty self").contains(&name));
    assert!(docker.line("info").contains("Is Manager: true"));
    docker.refuses(&format!("node demote {name}"), "last manager");
    docker.refuses(&format!("node rm {name}"), &name);
}

#[test]
fn a_private_image_is_pulled_with_the_login_of_the_client() {
    let host = Host::new("swauth");
    let dir = scratch();
    let registry = Registry::start_guarded(&host, dir.path(), ADDRESS);
    registry.push("private", "1", &image::busybox(&["sh"]));
    let dev = Dev::start(&host, dir.path(), &[]);
    let docker = client(&socket(&dev));
    docker.line(&format!("login -u {USER} -p {PASSWORD} {ADDRESS}"));
    let create =
        format!("service create --name job --mode global-job --with-registry-auth {ADDRESS}/private:1 true");
    docker.until("job complete", &words(&create));
    let pinned = docker.line("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} job");
    assert!(pinned.starts_with(&format!("{ADDRESS}/private:1@sha256:")), "{pinned}");
}

#[test]
fn tasks_have_the_rights_of_the_client_that_created_their_service() {
    with_cluster("swrights", |dev, docker, image| {
        let rights = |service: &str| {
            let task = docker.line(&format!("ps -q --filter name={service}"));
            let script = "grep NoNewPrivs /proc/self/status | cut -f2; ping -c1 127.0.0.1 > /dev/null && echo raw; true";
            docker.run(&["exec", &task, "sh", "-c", script]).trim().to_owned()
        };
        let create = |name: &str| format!("service create --name {name} --init --update-monitor 1s");
        let program = format!("{image} sleep 999");
        docker.until("converged", &words(&format!("{} {program}", create("loose"))));
        dev.ctl(&words(&format!("{} {program}", create("strict"))));
        let tuned = format!("{} --sysctl net.core.somaxconn=99 {program}", create("tuned"));
        docker.until("converged", &words(&tuned));
        assert_eq!(["loose", "strict", "tuned"].map(rights), ["0\nraw", "1", "0"]);
        let labels =
            "service inspect --format {{.Spec.Labels}}{{.Spec.TaskTemplate.ContainerSpec.Labels}} loose";
        assert_eq!(docker.line(labels), "map[]map[]");

        dev.ctl(&words("service update --env-add A=1 loose"));
        for service in ["loose", "strict"] {
            docker.until("converged", &words(&format!("service update --container-label-add a=b {service}")));
        }
        assert_eq!(["loose", "strict"].map(rights), ["0\nraw", "1"]);
        dev.ctl(&words("cluster update --strict-defaults"));
        docker.until("converged", &words("service update --force loose"));
        assert_eq!(rights("loose"), "1");
    });
}
