//! The distribution API request by request, each at the next node: what clients rarely send, and bad input.

use std::cell::Cell;

use itest::cluster::Cluster;
use itest::disk::Disk;
use itest::host::Lan;
use itest::image::digest;
use serde_json::json;

use super::{Shell, hosts, with_cluster};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

struct Curl<'a> {
    shell: &'a Shell<'a>,
    /// The file with the token.
    token: &'a str,
    turn: Cell<usize>,
}

impl<'a> Curl<'a> {
    fn new(shell: &'a Shell<'a>, token: &'a str) -> Self {
        Self { shell, token, turn: Cell::new(0) }
    }

    /// Sends `METHOD PATH [OPTIONS]`; the response must have the status and the texts in `wanted`. Returns its Location.
    #[track_caller]
    fn send(&self, request: &str, wanted: &str) -> String {
        let [method, path, options @ ..] = &request.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{request}")
        };
        let method = if *method == "HEAD" { "-I".to_owned() } else { format!("-X {method}") };
        self.shell.resolve_to(self.turn.replace(self.turn.get() + 1) % self.shell.nodes.len());
        let line = format!(
            "curl -si --http1.1 -H Expect: -u any:$(cat {}) {method} {} 'https://registry.test{path}' || true",
            self.token,
            options.join(" ")
        );
        let response = self.shell.run(&line).to_lowercase();
        let has_all = wanted.to_lowercase().split(' ').all(|text| response.contains(text));
        assert!(
            has_all && response.starts_with(&format!("http/1.1 {wanted:.3}")),
            "{request:.200}: {response}"
        );
        response.lines().find_map(|line| line.strip_prefix("location: ")).unwrap_or_default().to_owned()
    }

    #[track_caller]
    fn upload(&self, repository: &str, content: &str) -> String {
        self.send(
            &format!(
                "POST /v2/{repository}/blobs/uploads/?digest={} -d '{content}'",
                digest(content.as_bytes())
            ),
            "201",
        )
    }

    #[track_caller]
    fn put_manifest(&self, path: &str, config: &str, size: usize, wanted: &str) -> String {
        let config = json!({ "mediaType": "text/plain", "digest": digest(config.as_bytes()), "size": size });
        let manifest = json!({ "schemaVersion": 2, "config": config, "layers": [] });
        self.send(&format!("PUT /v2/{path} -H content-type:{MANIFEST} -d '{manifest}'"), wanted)
    }
}

#[test]
fn each_endpoint_answers_as_specified_at_any_node() {
    with_cluster(3, |shell, _| {
        shell.enable("");
        let curl = Curl::new(shell, "token");
        uploads(&curl);
        manifests(&curl);
        tokens(shell);
        assert_eq!(shell.run("find n?/data/content/ingest -type f"), "", "nothing is half-stored");
        assert_eq!(shell.stored(b"wrong"), 0);
    });
}

fn uploads(curl: &Curl<'_>) {
    let whole = digest(b"one-two-three");
    let upload = curl.send("POST /v2/a/blobs/uploads/", "202");
    curl.send(&format!("PATCH {upload} -H content-range:0-3 -d one-"), "202 0-3");
    curl.send(&format!("PATCH {upload} -H content-range:8-12 -d three"), "416 BLOB_UPLOAD_INVALID");
    // The connection ends in the middle of a chunk.
    curl.shell.fails(
        &format!(
            "curl -sS -m 1 --http1.1 -u any:$(cat token) -X PATCH -H content-length:9 -d x https://$R{upload}"
        ),
        "curl: (28)",
    );
    curl.send(&format!("GET {upload}"), "204 0-3");
    curl.send(&format!("PATCH {upload} -d two-"), "202 0-7");
    curl.send(&format!("HEAD /v2/a/blobs/{whole}"), "404");
    let blob = curl.send(&format!("PUT {upload}?digest={whole} -d three"), "201");
    for _ in 0..3 {
        curl.send(&format!("HEAD {blob}"), &format!("200 13 {whole}"));
        curl.send(&format!("GET {blob} -r 4-6"), "206 4-6/13 \ntwo");
    }
    curl.send(&format!("GET {blob} -r 13-"), "416");
    curl.send(&format!("DELETE {blob}"), "405 UNSUPPORTED");
    curl.send(&format!("GET {}", curl.upload("a", "")), "200");

    let upload = curl.send("POST /v2/a/blobs/uploads/", "202");
    curl.send(&format!("PUT {upload}?digest={whole} -d wrong"), "400 DIGEST_INVALID");
    curl.send(&format!("GET {upload}"), "404 BLOB_UPLOAD_UNKNOWN");
    let upload = curl.send("POST /v2/a/blobs/uploads/", "202");
    curl.send(&format!("PATCH {upload} -H content-length:99000000000 -d x"), "413 SIZE_INVALID");
    curl.send(&format!("PATCH {} -d x", upload.replace("/a/", "/b/")), "404 BLOB_UPLOAD_UNKNOWN");
    curl.send(&format!("DELETE {upload}"), "204");
    let long = curl.shell.run("printf long | sha512sum | cut -d ' ' -f 1");
    curl.send(&format!("POST /v2/a/blobs/uploads/?digest=sha512:{long} -d long"), "201");
    curl.send("POST /v2/Upper/blobs/uploads/", "400 NAME_INVALID");
}

fn manifests(curl: &Curl<'_>) {
    curl.put_manifest("a/manifests/1", "secret", 6, "400 MANIFEST_BLOB_UNKNOWN");
    curl.upload("a", "secret");
    curl.put_manifest("a/manifests/1", "secret", 7, "400 SIZE_INVALID");
    curl.put_manifest(&format!("a/manifests/{}", digest(b"")), "secret", 6, "400 DIGEST_INVALID");
    curl.send("PUT /v2/a/manifests/1 -d nonsense", "400 MANIFEST_INVALID");
    curl.shell.write("large", vec![b' '; (4 << 20) + 1]);
    curl.send("PUT /v2/a/manifests/1 --data-binary @large", "413");
    curl.send("GET /v2/a/tags/list", "404 NAME_UNKNOWN");
    for tag in ["3", "1", "2"] {
        let manifest = curl.put_manifest(&format!("a/manifests/{tag}"), "secret", 6, "201");
        curl.send(&format!("HEAD {manifest}"), &format!("200 {MANIFEST}"));
    }
    curl.send("GET /v2/a/tags/list?n=2", r#"200 ["1","2"] </v2/a/tags/list?n=2&last=2>"#);
    curl.send("GET /v2/a/tags/list?n=2&last=2", r#"200 ["3"]"#);
    curl.send(&format!("GET /v2/a/referrers/{}", digest(b"")), r#"200 "manifests":[]"#);
    curl.send("DELETE /v2/a/manifests/3", "202");
    curl.send("GET /v2/a/manifests/3", "404 MANIFEST_UNKNOWN");
}

/// A digest opens nothing of another repository, although the nodes have it in the same store.
fn tokens(shell: &Shell<'_>) {
    shell.run("ctl registry token create team --access push --repository 'team/*' >team; ctl registry token create read --repository a >read");
    let team = Curl::new(shell, "team");
    let secret = digest(b"secret");
    team.send("GET /v2/a/manifests/1", "403 DENIED");
    team.send("POST /v2/team-b/blobs/uploads/", "403 DENIED");
    team.send("DELETE /v2/team/x/manifests/1", "403 DENIED");
    team.send("GET /v2/_catalog", "200 []");
    for _ in 0..3 {
        team.send(&format!("GET /v2/team/x/blobs/{secret}"), "404 BLOB_UNKNOWN");
        team.put_manifest("team/x/manifests/1", "secret", 6, "400 MANIFEST_BLOB_UNKNOWN");
        let upload = team.send(&format!("POST /v2/team/x/blobs/uploads/?mount={secret}&from=a"), "202");
        team.send(&format!("PUT {upload}?digest={secret}"), "400 DIGEST_INVALID");
    }
    let reader = Curl::new(shell, "read");
    reader.send("GET /v2/a/manifests/1", "200");
    reader.put_manifest("a/manifests/4", "secret", 6, "403 DENIED");
    shell.run("ctl registry token rm read");
    reader.send("GET /v2/a/manifests/1", "401 UNAUTHORIZED basic");
}

#[test]
fn a_full_disk_refuses_pushes_serves_pulls_and_is_freed_by_retention() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let (nodes, client) = hosts(&lan, 1);
    let disk = Disk::make(&dir.path().join("disk"), &dir.path().join("n0"), 700);
    let _cluster = Cluster::start(&nodes, dir.path());
    let shell = Shell::new(&client, &nodes, dir.path());
    shell.enable("--keep-untagged 0s");
    let curl = Curl::new(&shell, "token");
    for content in ["old", "new"] {
        curl.upload("a", content);
        curl.put_manifest(&format!("a/manifests/{content}"), content, 3, "201");
    }
    curl.upload("a", "waiting");
    let upload = curl.send("POST /v2/a/blobs/uploads/", "202");
    disk.fill(0);
    curl.send(&format!("PATCH {upload} -d more"), "507 full");
    curl.send("POST /v2/a/blobs/uploads/", "507 full");
    curl.send("GET /v2/a/manifests/old", "200");
    assert_eq!((shell.run("find n0/data/content/ingest -type f").as_str(), shell.stored(b"old")), ("", 1));

    shell.run("ctl registry retain a 1");
    itest::wait::until("the old image is collected", 2 * crate::SOON, || {
        (shell.stored(b"old") == 0).then_some(()).ok_or_else(String::new)
    });
    disk.free();
    curl.send("GET /v2/a/tags/list", r#"200 ["new"]"#);
    // This push was under way during the collection.
    curl.put_manifest("a/manifests/late", "waiting", 7, "201");
}
