//! `docs/how-to/single-server.md`, line by line as a newcomer types it.

use std::fs;

use itest::host::Lan;
use itest::packages::root;

use crate::machine::Machine;
use crate::transcript;

const ADDRESS: &str = "192.0.2.11";

#[test]
fn a_database_on_one_server_survives_an_upgrade_and_a_reboot() {
    let page = fs::read_to_string(root().join("docs/how-to/single-server.md")).expect("the page");
    let lan = Lan::new();
    let mut machine = Machine::new();
    let blocks = page.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    for step in blocks.flat_map(transcript::steps) {
        if step.typed == "reboot" {
            machine = machine.reboot();
            machine.plug_into(&lan, ADDRESS);
            continue;
        }
        step.run(&machine);
        if step.typed.starts_with("systemctl enable --now roadstead-agent") {
            // In place of Docker Hub.
            machine.run("ctl image load --quiet --input /srv/postgres.tar");
        }
    }
    let log = machine.run("ctl logs db 2>&1");
    assert!(log.contains("received fast shutdown request"), "its own signal is SIGINT: {log}");
    assert!(!log.contains("was interrupted") && !log.contains("not properly shut down"), "{log}");

    // The service, too.
    machine.run("ctl exec shop.1 psql -U postgres -c 'create table sold as select 7 as number'");
    let machine = machine.reboot();
    machine.plug_into(&lan, ADDRESS);
    machine.until("ctl exec shop.1 pg_isready --host localhost");
    let sold = machine.run("ctl exec shop.1 psql -U postgres --tuples-only -c 'select number from sold'");
    assert_eq!(sold.trim(), "7");
    let log = machine.run("ctl service logs shop 2>&1");
    assert!(!log.contains("was interrupted") && !log.contains("not properly shut down"), "{log}");
}
