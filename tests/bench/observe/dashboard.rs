//! The size of the dashboard's first page, and the time from a command until its result is on a page's WebSocket. A
//! browser's drawing is not included.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use itest::controllers::Controllers;
use itest::host::Host;
use itest::{programs, wait};

use super::{Daemon, REPLICAS, budget, curl};
use crate::measure;

const PORT: u16 = 8700;
const CHANGES: u64 = 9;

/// Measures and prints.
pub(super) fn print(dir: &Path, host: &Host, group: &Controllers<'_>) {
    let mut command = itest::ctl::ctl(host, dir, &["dashboard", "--no-open", "--port", &PORT.to_string()]);
    let mut server =
        Daemon(command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("nsenter starts"));
    let mut link = String::new();
    BufReader::new(server.0.stdout.as_mut().expect("a pipe")).read_line(&mut link).expect("it prints");
    let (origin, code) = link.trim().split_once("/login#").expect("a link to log in");
    let mut headers = vec![origin.replace("http://", "Host: "), format!("Origin: {origin}")];
    let request = |headers: &[String], path: &str, options: &[&str]| {
        let headers = headers.iter().flat_map(|header| ["--header", header]);
        programs::succeed(
            curl(host).args(headers).args(options).arg(format!("http://127.0.0.1:{PORT}{path}")),
        )
    };
    let cookie = request(&headers, "/login", &["--data", code, "--write-out", "%header{set-cookie}"]);
    headers.push(format!("Cookie: {}", cookie.split(';').next().expect("a cookie")));
    let bytes = page_bytes(|path| request(&headers, path, &[]));
    budget("dashboard's first page with its assets, KB uncompressed", bytes as f64 / 1000.0, 100);

    let connected = host.spawn(|| TcpStream::connect(("127.0.0.1", PORT))).join().expect("no panic");
    let mut socket = connected.expect("the dashboard listens");
    socket.set_read_timeout(Some(wait::SOON)).expect("a timeout");
    let upgrade = format!(
        "GET /socket?page=%2Fservices HTTP/1.1\r\n{}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
        headers.join("\r\n")
    );
    socket.write_all(upgrade.as_bytes()).expect("the dashboard reads");
    read_until(&mut socket, "101 Switching");
    let change = |replicas: u64| {
        // Not a whole second, so that the changes meet any timer of the dashboard at different moments.
        std::thread::sleep(Duration::from_millis(1_370));
        measure::time(|| {
            group.ctl(&["service", "scale", "--detach", &format!("web0={replicas}")]);
            read_until(&mut socket, &format!(" / {replicas}<"));
        })
    };
    let mut times: Vec<Duration> = (REPLICAS + 1..=REPLICAS + CHANGES).map(change).collect();
    times.sort_unstable();
    budget(
        "from ctl service scale to the dashboard, ms: median",
        times[times.len() / 2].as_secs_f64() * 1e3,
        1000,
    );
    budget(&format!("  slowest of {CHANGES}"), times[times.len() - 1].as_secs_f64() * 1e3, 1000);
}

/// Of `/`, the assets that it names, and the modules that those import.
fn page_bytes(get: impl Fn(&str) -> String) -> usize {
    let mut seen = BTreeSet::new();
    let mut waiting = vec!["/".to_owned()];
    let mut bytes = 0;
    while let Some(path) = waiting.pop() {
        let text = get(&path);
        bytes += text.len();
        let folder = path.rsplit_once('/').expect("an absolute path").0;
        let imported = text.lines().filter(|line| line.starts_with("import ") || line.starts_with("} from "));
        let imported = imported
            .filter_map(|line| line.split(['"', '\'']).nth(1))
            .map(|name| name.replacen('.', folder, 1));
        let named =
            text.split('"').filter(|word| path == "/" && word.starts_with("/assets/")).map(str::to_owned);
        waiting.extend(imported.chain(named).filter(|found| seen.insert(found.clone())));
    }
    bytes
}

/// A server's frames are not masked, so their text can be found without parsing them.
fn read_until(socket: &mut TcpStream, text: &str) {
    let mut received = Vec::new();
    let mut buffer = vec![0; 1 << 16];
    let deadline = std::time::Instant::now() + wait::SOON;
    while !String::from_utf8_lossy(&received).contains(text) {
        let count = socket.read(&mut buffer).expect("the dashboard sends");
        assert!(count > 0 && std::time::Instant::now() < deadline, "the dashboard did not send {text:?}");
        received.extend_from_slice(&buffer[..count]);
    }
}
