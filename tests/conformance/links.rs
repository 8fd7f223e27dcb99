//! `--link` and `--link-local-ip` by Docker's own client, and options that `inspect` must show as they were written.

use itest::dev::Dev;
use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::{programs, wait};

use crate::{Docker, SOON, scratch};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn linked_containers_find_each_other() {
    let host = Host::new("link");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let dev = Dev::start(&host, dir.path(), &[]);
    let image = format!("{ADDRESS}/busybox:1");
    for docker in Docker::all(&dev) {
        let options =
            "--expose 5432 --env SHIP=Vasa --link-local-ip 169.254.8.8 --runtime runc --isolation default";
        docker.run(&words(&format!(
            "run -d --name db --network bridge {options} {image} busybox nc -ll -p 5432 -e echo served"
        )));
        let db = &docker.json(&["inspect", "db"])[0];
        assert_eq!(db["HostConfig"]["Runtime"], "runc");
        assert_eq!(db["HostConfig"]["Isolation"], "default");
        let endpoint = &db["NetworkSettings"]["Networks"]["bridge"];
        assert_eq!(endpoint["IPAMConfig"]["LinkLocalIPs"][0], "169.254.8.8");

        let options = "--link db:my-db --env MY_DB_NAME=own";
        docker.run(&words(&format!("run -d --name app {options} {image} sleep 100000")));
        let port = format!("MY_DB_PORT=tcp://{}:5432", crate::text(endpoint, "IPAddress"));
        for line in ["exec app busybox env", "exec app cat /proc/1/environ"] {
            let env = docker.run(&words(line));
            for variable in [&port, "MY_DB_PORT_5432_TCP_PORT=5432", "MY_DB_ENV_SHIP=Vasa", "MY_DB_NAME=own"]
            {
                assert!(env.split(['\n', '\0']).any(|entry| entry == variable), "{variable}: {env}");
            }
        }
        let neighbour = format!(
            "run --rm --network bridge --link-local-ip 169.254.8.9 {image} busybox nc -w 2 169.254.8.8 5432"
        );
        for line in ["exec app busybox nc -w 2 my-db 5432", &neighbour] {
            wait::until(line, SOON, || match programs::said(&docker.attempt(&words(line))) {
                said if said == "served\n" => Ok(()),
                said => Err(said),
            });
        }

        docker.run(&words("rm --link app/my-db"));
        assert!(!docker.run(&words("exec app busybox env")).contains("MY_DB_PORT"));
        assert!(docker.json(&["inspect", "app"])[0]["HostConfig"]["Links"].is_null());
        assert!(docker.refused(&words("rm --link app/my-db")).contains("app/my-db"));
        let said =
            docker.refused(&words(&format!("create --network bridge --link-local-ip 192.0.2.7 {image}")));
        assert!(said.contains("is not in 169.254.0.0/16"), "{said}");
        docker.run(&words("rm --force app db"));
    }
}
