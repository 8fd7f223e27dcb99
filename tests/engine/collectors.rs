//! Lines that go to collectors: all of them, once, in each collector's form, also when the collector or the agent was away.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::path::Path;
use std::sync::mpsc;

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{processes, wait};

use crate::{SOON, scratch};

/// The lines that a syslog daemon gets.
struct Daemon(UnixDatagram);

impl Daemon {
    fn listen(path: &Path) -> Self {
        let socket = UnixDatagram::bind(path).expect("a socket");
        socket.set_read_timeout(Some(SOON)).expect("a time");
        Self(socket)
    }

    fn next(&self) -> String {
        let mut packet = vec![0; 64 << 10];
        let length = self.0.recv(&mut packet).expect("a line in time");
        String::from_utf8_lossy(&packet[..length]).into_owned()
    }
}

#[test]
fn every_line_arrives_once_whoever_was_away() {
    let host = Host::new("sink");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let mut solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let path = dir.path().join("log");
    let address = format!("syslog-address=unixgram://{}", path.display());
    let run = |solo: &Solo<'_>, options: &[&str], script: &str| {
        let syslog = ["run", "--log-driver", "syslog", "--log-opt", &address, "--log-opt", "tag={{.Name}}"];
        solo.ctl(&[&syslog[..], options, &[&image, "sh", "-c", script]].concat());
    };

    // Nobody listens yet.
    run(&solo, &["--name", "early"], "echo one; echo two >&2");
    let daemon = Daemon::listen(&path);
    // Lines of different streams have no order.
    let mut lines = [daemon.next(), daemon.next()];
    lines.sort();
    let [two, one] = lines;
    assert!(one.starts_with("<30>") && one.contains(" early[") && one.ends_with("]: one"), "{one}");
    assert!(two.starts_with("<27>") && two.ends_with(": two"), "an error: {two}");
    assert_eq!(solo.ctl(&["logs", "early"]), "one\n", "they are kept here as well");
    solo.ctl(&["rm", "early"]);

    // One that removes itself, which it does only when its lines are sent.
    run(&solo, &["--rm"], "echo three");
    assert!(daemon.next().ends_with(": three"));

    // The agent is killed, and the next one goes on.
    let script = "trap 'echo five; exec sleep 1000' USR1; echo four; while :; do sleep 0.1; done";
    run(&solo, &["-d", "--name", "late"], script);
    assert!(daemon.next().ends_with(": four"));
    let late = &solo.json(&["container", "inspect", "late"])[0];
    let state = solo.root().join("data/agent/containers").join(late["id"].as_str().expect("an id"));
    wait::until("the agent has saved its position", SOON, || match std::fs::read(state.join("collected")) {
        Ok(position) if !position.is_empty() => Ok(()),
        other => Err(format!("{other:?}")),
    });
    solo.kill_agent();
    let pid = late["state"]["pid"].to_string().parse().expect("it runs");
    processes::kill(pid, "USR1");
    wait::until("it has written its last line", SOON, || {
        match std::fs::read(format!("/proc/{pid}/cmdline")) {
            Ok(line) if line.starts_with(b"sleep") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    solo.start_again();
    assert!(daemon.next().ends_with(": five"));
    solo.ctl(&["rm", "-f", "late"]);
}

#[test]
fn fluentd_gets_records_and_an_agent_that_stands_still_for_nobody() {
    let host = Host::new("flu");
    let dir = scratch();
    let solo = Solo::start(&host, dir.path());
    let path = dir.path().join("fluent");
    let address = format!("fluentd-address=unix://{}", path.display());
    let fluentd =
        ["run", "-d", "--log-driver", "fluentd", "--log-opt", &address, "--log-opt", "labels=berth"];
    solo.ctl(&[&fluentd[..], &["--name", "web", "--label", "berth=9", "roadstead/hello"]].concat());
    assert_eq!(solo.json(&["inspect", "web"])[0]["state"]["status"], "running", "it waits for no collector");

    let listener = UnixListener::bind(&path).expect("a socket");
    let (sender, messages) = mpsc::channel();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("the agent comes");
        let mut piece = vec![0; 64 << 10];
        while let Ok(length @ 1..) = stream.read(&mut piece) {
            // The test may have seen enough.
            let _ = sender.send(String::from_utf8_lossy(&piece[..length]).into_owned());
        }
    });
    let mut said = String::new();
    wait::until("a record arrives", SOON, || {
        said.extend(messages.try_iter());
        if said.contains("listening on") { Ok(()) } else { Err(said.clone()) }
    });
    for word in ["container_name", "/web", "stdout", "berth"] {
        assert!(said.contains(word), "{word}: {said}");
    }
    solo.ctl(&["rm", "-f", "web"]);
}

#[test]
fn fluentd_gets_a_line_again_until_it_acknowledges_it() {
    let host = Host::new("ack");
    let dir = scratch();
    let solo = Solo::start(&host, dir.path());
    let listener = host.listen("127.0.0.1:24224");
    let options = ["fluentd-address=127.0.0.1", "fluentd-request-ack=true", "fluentd-read-timeout=5m"];
    let options = options.map(|option| ["--log-opt", option]);
    let run = ["run", "-d", "--name", "web", "--log-driver", "fluentd"];
    let id = solo.ctl(&[&run[..], options.as_flattened(), &["roadstead/hello"]].concat());
    listener.set_nonblocking(true).expect("a socket");
    let receive = || {
        let (mut stream, _) =
            wait::until("the agent connects", SOON, || listener.accept().map_err(|error| error.to_string()));
        stream.set_read_timeout(Some(SOON)).expect("a time");
        let mut message = Vec::new();
        while !message.ends_with(b"\xa5chunk") {
            let mut byte = [0];
            stream.read_exact(&mut byte).expect("it asks for an acknowledgement");
            message.extend(byte);
        }
        let mut chunk = [0; 25];
        stream.read_exact(&mut chunk).expect("a string of 24 characters");
        (stream, message, chunk)
    };
    let (stream, first, _) = receive();
    drop(stream);
    let (mut stream, second, chunk) = receive();
    assert_eq!(first, second);
    stream.write_all(&[&b"\x81\xa3ack"[..], &chunk].concat()).expect("the agent listens");
    let position = solo.root().join("data/agent/containers").join(id.trim()).join("collected");
    wait::until("the line counts as delivered", SOON, || {
        position.metadata().map_err(|error| error.to_string())
    });
    solo.ctl(&["rm", "-f", "web"]);
}

/// Answers one request; returns its head in lower case, and its body.
fn answer(listener: &TcpListener, status: u16, body: &str) -> (String, serde_json::Value) {
    let (stream, _) =
        wait::until("a request comes", SOON, || listener.accept().map_err(|error| error.to_string()));
    let mut reader = BufReader::new(&stream);
    let mut head = String::new();
    while reader.read_line(&mut head).expect("a head") > 2 {}
    let head = head.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let asked = serde_json::from_reader(reader.take(length.unwrap_or(0))).unwrap_or_default();
    write!(
        &stream,
        "HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .expect("the agent listens");
    (head, asked)
}

#[test]
fn hosted_services_get_lines_with_credentials_and_again_after_an_error() {
    let host = Host::new("cloud");
    let dir = scratch();
    let service = host.listen("127.0.0.1:8088");
    service.set_nonblocking(true).expect("a socket");
    let home = dir.path().display().to_string();
    let variables = [
        ("HOME", home.as_str()),
        ("AWS_ACCESS_KEY_ID", "key"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("GCE_METADATA_HOST", "127.0.0.1:8088"),
        ("CLOUDSDK_API_ENDPOINT_OVERRIDES_LOGGING", "http://127.0.0.1:8088/"),
    ];
    let solo = Solo::start_among(&host, dir.path(), &[], &variables);
    let run = |driver: &str, options: &[&str]| {
        let options: Vec<&str> = options.iter().flat_map(|option| ["--log-opt", option]).collect();
        solo.ctl(
            &[&["run", "-d", "--name", driver, "--log-driver", driver], &options[..], &["roadstead/hello"]]
                .concat(),
        )
    };
    let line = "listening on 0.0.0.0:80";

    run("splunk", &["splunk-url=http://127.0.0.1:8088", "splunk-token=t0"]);
    let refused = answer(&service, 503, "");
    let (head, body) = answer(&service, 200, "{}");
    assert!(head.contains("authorization: splunk t0") && body["event"]["line"] == line, "{head}{body}");
    assert_eq!(refused.1, body);

    let aws = ["awslogs-endpoint=http://127.0.0.1:8088", "awslogs-region=r1", "awslogs-group=g"];
    let id = run("awslogs", &[&aws[..], &["awslogs-force-flush-interval-seconds=1"]].concat());
    // The lines are not to blame for this, so they come again.
    answer(&service, 400, r#"{"__type":"ResourceNotFoundException"}"#);
    answer(&service, 400, r#"{"__type":"InvalidParameterException"}"#);
    answer(&service, 400, r#"{"__type":"ResourceNotFoundException"}"#);
    assert!(answer(&service, 200, "{}").0.contains(".createlogstream"));
    let (head, body) = answer(&service, 200, "{}");
    assert!(head.contains("credential=key/") && head.contains("/r1/logs/aws4_request"), "{head}");
    assert!(body["logStreamName"] == id.trim() && body["logEvents"][0]["message"] == line, "{body}");

    run("gcplogs", &[]);
    assert!(answer(&service, 200, "shop").0.contains("project-id"));
    answer(&service, 200, r#"{"access_token":"t1","expires_in":3600,"token_type":"Bearer"}"#);
    let (head, body) = answer(&service, 200, "{}");
    assert!(head.contains("/v2/entries:write") && head.contains("authorization: bearer t1"), "{head}");
    assert_eq!(body["logName"], "projects/shop/logs/gcplogs-docker-driver");
    assert_eq!(body["entries"][0]["jsonPayload"]["message"], line);
    solo.ctl(&["rm", "-f", "splunk", "awslogs", "gcplogs"]);

    let _registry = Registry::with_busybox(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let mut aws: Vec<&str> = aws.iter().flat_map(|option| ["--log-opt", option]).collect();
    aws.splice(
        ..0,
        ["run", "--log-driver", "awslogs", "--log-opt", "awslogs-force-flush-interval-seconds=999"],
    );
    let (_, said) = solo.refused(&[&aws[..], &["--log-opt", "tag={{.ImageName}}", &image, "true"]].concat());
    assert!(said.contains("is not a log stream's name"), "{said}");
    let script = "yes € | head -n 30000 | tr -d '\\n'; echo; echo; seq 3000; printf end";
    solo.ctl(&[&aws[..], &["--name", "long", &image, "sh", "-c", script]].concat());
    let (_, body) = answer(&service, 200, "{}");
    let events = body["logEvents"].as_array().expect("a list");
    assert_eq!(events.len(), 3001, "one request, without the empty line");
    assert!(events[0]["message"] == "€".repeat(30_000), "a long line is whole");
    assert_eq!(answer(&service, 200, "{}").1["logEvents"][0]["message"], "end");
    solo.ctl(&["rm", "long"]);
}
