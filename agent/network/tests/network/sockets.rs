//! Who listens in a namespace and who is connected, as the kernel tells it.

use std::net::{TcpListener, TcpStream};

use agent_network::sockets::{has_clients, is_listening, listeners};

use crate::lab::{id, inside, on_fresh_host, within};

#[test]
fn only_connections_to_its_own_ports_are_clients() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let endpoint = network.attach(&id(1)).await.unwrap();
        let database = TcpListener::bind((endpoint.gateway, 5432)).unwrap();
        within(&inside(&endpoint), move || {
            let pid = rustix::thread::gettid().as_raw_pid();
            assert_eq!(listeners(pid), []);
            let private = TcpListener::bind("127.0.0.1:81").unwrap();
            assert_eq!(listeners(pid), [private.local_addr().unwrap()]);
            assert!(!is_listening(pid));

            let server = TcpListener::bind("[::]:80").unwrap();
            let _outgoing = TcpStream::connect(database.local_addr().unwrap()).unwrap();
            assert!(is_listening(pid) && !has_clients(pid));
            let client = TcpStream::connect("127.0.0.1:80").unwrap();
            let accepted = server.accept().unwrap();
            assert!(has_clients(pid));
            drop((accepted, client));
            testkit::wait::until_true("the connection is closed", || !has_clients(pid));
        });
    });
}
