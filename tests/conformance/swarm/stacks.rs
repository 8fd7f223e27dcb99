//! `docker stack`, with the networks, secrets and configs that it makes.

use super::{with_cluster, words};

const STACK: &str = r#"
services:
  web:
    image: IMAGE
    command: [sh, -c, "trap exit TERM; busybox nc -ll -p 80 -e cat /run/secrets/key /page & wait"]
    secrets: [key]
    configs: [page]
    deploy: { replicas: 2, update_config: { monitor: 1s, parallelism: 2 } }
secrets:
  key: { file: ./key }
configs:
  page: { file: ./page }
networks:
  default: { attachable: true }
"#;

#[test]
fn a_stack_is_deployed_changed_and_removed() {
    with_cluster("swstack", |dev, docker, image| {
        let write = |name: &str, text: &str| {
            let path = dev.root().join(name);
            std::fs::write(&path, text).expect("the test's directory is writable");
            path.display().to_string()
        };
        let key = write("key", "first ");
        let _ = write("page", "page");
        let deploy =
            format!("stack deploy --detach=false -c {} shop", write("s.yml", &STACK.replace("IMAGE", image)));
        let ask = format!("run --rm --network shop_default {image} sh -c");
        let page = || {
            docker
                .run(&[&words(&ask)[..], &["until nc -w 60 web 80 </dev/null; do sleep 0.1; done"]].concat())
        };

        docker.until("converged", &words(&deploy));
        assert_eq!(docker.line("stack ls --format {{.Name}},{{.Services}}"), "shop,1");
        assert_eq!(docker.line("stack services --format {{.Name}},{{.Replicas}} shop"), "shop_web,2/2");
        assert_eq!(docker.line("stack ps --format {{.Name}} shop"), "shop_web.1\nshop_web.2");
        assert_eq!(
            docker.line("network inspect --format {{.Scope}},{{.Attachable}} shop_default"),
            "swarm,true"
        );
        assert_eq!(docker.line("secret ls --format {{.Name}}"), "shop_key");
        let listed = &dev.json(&["stack", "ls"])[0];
        assert!(listed["name"] == "shop" && listed["running"] == 2 && listed["revision"] == 0, "{listed}");
        assert!(dev.ctl(&["stack", "ps", "shop"]).contains("shop_web.2"));
        assert!(docker.line("config inspect --pretty shop_page").ends_with("Data:\npage"));
        assert!(docker.json(&["secret", "inspect", "shop_key"])[0]["Spec"]["Data"].is_null());
        assert_eq!(page(), "first page");
        docker.refuses("secret rm shop_key", "shop_web");

        let tasks = docker.tasks("shop_web");
        docker.until("converged", &words(&deploy));
        assert_eq!(docker.tasks("shop_web"), tasks, "the same file replaces no task");
        write("key", "second ");
        docker.until("Updating service shop_web", &words(&deploy));
        assert_eq!(page(), "second page");

        docker.until("Removing network shop_default", &words("stack rm --detach=false shop"));
        for kind in ["service", "secret", "config"] {
            assert_eq!(docker.line(&format!("{kind} ls -q")), "", "{kind}");
            if kind != "service" {
                let id = docker.line(&format!("{kind} create --label a=b one {key}"));
                assert_eq!(docker.line(&format!("{kind} ls -q --filter label=a")), id);
                docker.line(&format!("{kind} rm {id:.8}"));
            }
        }
        assert_eq!(docker.line("network ls --filter scope=swarm --format {{.Name}}"), "ingress");
        assert_eq!(docker.line("ps -q"), "");
    });
}
