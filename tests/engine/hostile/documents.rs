//! Manifests, configurations and indexes that lie, and archives of images that lead out of themselves.

use itest::image::digest;
use serde_json::{Value, json};

use super::image::{CONFIG, INDEX, LAYER, Layout, MANIFEST, config, descriptor, of_layer};
use super::tar::{Entry, archive, file, link};
use super::{Case, Outcome};

fn plain() -> Vec<u8> {
    archive(&[file("f", "x")])
}

fn refused(name: impl Into<String>, image: Vec<u8>, why: &'static str) -> Case {
    Case { name: name.into(), image, outcome: Outcome::Refused(why) }
}

/// It is strange and says what other images say.
fn taken(name: impl Into<String>, image: Vec<u8>) -> Case {
    Case { name: name.into(), image, outcome: Outcome::Holds(vec!["f 755 x".to_owned()]) }
}

/// Kept it may be, as images for other programs are.
fn not_run(name: impl Into<String>, image: Vec<u8>) -> Case {
    Case { name: name.into(), image, outcome: Outcome::NotRun }
}

pub(super) fn cases() -> Vec<Case> {
    [manifests(), configurations(), indexes(), blobs(), archives()].concat()
}

/// What has another type than it should have: for each field each of these.
fn lies() -> [(&'static str, Value); 5] {
    [
        ("null", Value::Null),
        ("-1", json!(-1)),
        ("a text", json!("x")),
        ("an object", json!({})),
        ("a list", json!([])),
    ]
}

/// An image whose documents were changed by `lie`: configuration, then manifest.
fn image(lie_config: impl Fn(&mut Value), lie_manifest: impl Fn(&mut Value)) -> Vec<u8> {
    let mut layout = Layout::default();
    let plain = plain();
    let mut config = config(&[&plain]);
    lie_config(&mut config);
    let config = layout.document(CONFIG, &config);
    let layer = layout.blob(LAYER, &plain);
    let mut manifest =
        json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer]});
    lie_manifest(&mut manifest);
    let manifest = layout.document(MANIFEST, &manifest);
    layout.named(&[manifest])
}

fn set(document: &mut Value, pointer: &str, value: &Value) {
    match document.pointer_mut(pointer) {
        Some(place) => *place = value.clone(),
        None => document[&pointer[1..]] = value.clone(),
    }
}

fn manifests() -> Vec<Case> {
    let fields = [
        "/schemaVersion",
        "/mediaType",
        "/config",
        "/config/digest",
        "/config/size",
        "/layers",
        "/layers/0",
        "/layers/0/digest",
        "/layers/0/size",
        "/layers/0/mediaType",
    ];
    let mut cases = Vec::new();
    for field in fields {
        for (what, value) in lies() {
            // Left out is what it may be.
            if (field, what) != ("/mediaType", "null") {
                let image = image(|_| {}, |manifest| set(manifest, field, &value));
                cases.push(not_run(format!("a manifest whose {field} is {what}"), image));
            }
        }
    }
    [cases, lying_manifests()].concat()
}

fn lying_manifests() -> Vec<Case> {
    let of = |lie: &dyn Fn(&mut Value)| image(|_| {}, lie);
    vec![
        not_run("a manifest that is an index too", of(&|m| m["manifests"] = json!([]))),
        not_run("a manifest that calls itself an index", of(&|m| m["mediaType"] = json!(INDEX))),
        not_run("a manifest of schema version 1", of(&|m| m["fsLayers"] = json!([]))),
        not_run("a manifest of an unknown type", of(&|m| m["mediaType"] = json!("text/html"))),
        not_run("a layer of an unknown type", of(&|m| m["layers"][0]["mediaType"] = json!("text/html"))),
        not_run(
            "a layer that is to be fetched from elsewhere",
            of(&|m| {
                m["layers"][0]["mediaType"] =
                    json!("application/vnd.docker.image.rootfs.foreign.diff.tar.gzip");
                m["layers"][0]["urls"] = json!(["http://169.254.169.254/latest/meta-data"]);
            }),
        ),
        not_run("a layer that is said to be shorter", of(&|m| m["layers"][0]["size"] = json!(1))),
        not_run(
            "a layer that is said to be longer than any disk",
            of(&|m| m["layers"][0]["size"] = json!(1_u64 << 60)),
        ),
        not_run("a configuration that is said to be shorter", of(&|m| m["config"]["size"] = json!(1))),
        not_run("a layer that is not there", of(&|m| m["layers"][0]["digest"] = json!(digest(b"none")))),
        not_run(
            "a layer whose digest is a path",
            of(&|m| m["layers"][0]["digest"] = json!("sha256:../../../../etc/passwd")),
        ),
        not_run(
            "a layer whose digest is weak",
            of(&|m| m["layers"][0]["digest"] = json!("md5:d41d8cd98f00b204e9800998ecf8427e")),
        ),
        not_run(
            "a layer more than the configuration has",
            of(&|m| {
                let layer = m["layers"][0].clone();
                m["layers"].as_array_mut().expect("a list").push(layer);
            }),
        ),
        not_run("a layer less than the configuration has", of(&|m| m["layers"] = json!([]))),
        not_run(
            "a thousand layers",
            of(&|m| {
                let layer = m["layers"][0].clone();
                m["layers"] = json!(vec![layer; 1000]);
            }),
        ),
    ]
}

fn configurations() -> Vec<Case> {
    let mut cases = Vec::new();
    for field in ["/rootfs", "/rootfs/diff_ids", "/rootfs/diff_ids/0"] {
        for (what, value) in lies() {
            let image = image(|config| set(config, field, &value), |_| {});
            cases.push(not_run(format!("a configuration whose {field} is {what}"), image));
        }
    }
    for field in ["Env", "Cmd", "Entrypoint", "User", "WorkingDir", "Labels", "ExposedPorts", "Volumes"] {
        let image = image(|config| config["config"] = json!({field: 7}), |_| {});
        cases.push(not_run(format!("a configuration whose {field} is a number"), image));
    }
    let of = |lie: &dyn Fn(&mut Value)| image(lie, |_| {});
    cases.extend([
        not_run(
            "another layer than the configuration names",
            of(&|c| c["rootfs"]["diff_ids"][0] = json!(digest(b"another"))),
        ),
        not_run(
            "a layer's name that is a path",
            of(&|c| c["rootfs"]["diff_ids"][0] = json!("sha256:../../../escape")),
        ),
    ]);
    cases
}

fn indexes() -> Vec<Case> {
    let with = |change: &dyn Fn(&mut Layout, Value) -> Vec<Value>| {
        let mut layout = Layout::default();
        let plain = plain();
        let config = layout.document(CONFIG, &config(&[&plain]));
        let layer = layout.blob(LAYER, &plain);
        let manifest =
            json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer]});
        let manifest = layout.document(MANIFEST, &manifest);
        let named = change(&mut layout, manifest);
        layout.named(&named)
    };
    let named =
        |digest: &str| with(&|_, _| vec![json!({"mediaType": MANIFEST, "digest": digest, "size": 1})]);
    vec![
        refused("an index of nothing", with(&|_, _| Vec::new()), "names no images"),
        refused("an index that names what is not there", named(&digest(b"none")), "is not in it"),
        not_run("an index that names a path", named("sha256:../../../../../etc/passwd")),
        not_run("an index that names a weak digest", named("md5:d41d8cd98f00b204e9800998ecf8427e")),
        not_run(
            "indexes in indexes without end",
            with(&|layout, mut inner| {
                for _ in 0..20 {
                    inner = layout.document(
                        INDEX,
                        &json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [inner]}),
                    );
                }
                vec![inner]
            }),
        ),
        not_run(
            "an index that is a manifest too",
            with(&|layout, inner| {
                let both = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [inner], "layers": [], "config": inner});
                vec![layout.document(INDEX, &both)]
            }),
        ),
        taken(
            "an index of 5000 times the same manifest",
            with(&|layout, inner| {
                vec![layout.document(
                    INDEX,
                    &json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": vec![inner; 5000]}),
                )]
            }),
        ),
        not_run(
            "lists in lists without end",
            with(&|layout, _| vec![layout.blob(MANIFEST, "[".repeat(100_000).as_bytes())]),
        ),
        not_run(
            "a key that stands twice",
            with(&|layout, inner| {
                let text = format!(r#"{{"schemaVersion":2,"manifests":[{inner}],"manifests":[]}}"#);
                vec![layout.blob(INDEX, text.as_bytes())]
            }),
        ),
    ]
}

fn blobs() -> Vec<Case> {
    let plain = plain();
    let store = |name: &str, bytes: &[u8]| {
        let mut layout = Layout::default();
        layout.file(name, bytes);
        let manifest = descriptor(MANIFEST, bytes);
        layout.named(&[manifest])
    };
    let mut damaged = of_layer(LAYER, &plain, &plain);
    let at = damaged.windows(plain.len()).position(|part| part == plain).expect("the layer is in it");
    damaged[at + 600] = b'!';
    vec![
        not_run(
            "a blob that is not what it is called",
            store(&format!("blobs/sha256/{}", "0".repeat(64)), b"{}"),
        ),
        not_run("a blob with a damaged byte", damaged),
        refused("a blob under the name of a path", store("blobs/sha256/../../../escape", b"{}"), ".."),
        refused("a layer that is no archive", of_layer(LAYER, b"#!/bin/sh\n", b"#!/bin/sh\n"), "malformed"),
    ]
}

/// As `docker save` wrote them: paths in a document lead to files.
fn archives() -> Vec<Case> {
    let saved = |config: &str, layer: &str, more: &[Vec<u8>]| {
        let manifest = json!([{"Config": config, "RepoTags": null, "Layers": [layer]}]).to_string();
        let named = self::config(&[&plain()]).to_string();
        let plain = plain();
        let entry = |name: &str, data: &[u8]| Entry::new(b'0', name).data(data).bytes();
        let known = [
            entry("c.json", named.as_bytes()),
            entry("l.tar", &plain),
            entry("manifest.json", manifest.as_bytes()),
        ];
        archive(&[more, &known].concat())
    };
    let missing = "which is not in it";
    vec![
        refused("a configuration at a path of the host", saved("/etc/passwd", "l.tar", &[]), missing),
        refused("a configuration out of the archive", saved("../../../../etc/passwd", "l.tar", &[]), missing),
        refused("a layer at a path of the host", saved("c.json", "/etc/shadow", &[]), missing),
        refused(
            "a layer behind a link to the host",
            saved("c.json", "x", &[link(b'2', "x", "/etc/shadow")]),
            missing,
        ),
        refused(
            "a layer behind a link out of the archive",
            saved("c.json", "x", &[link(b'2', "x", "../../etc/shadow")]),
            missing,
        ),
        refused(
            "a layer behind links in a circle",
            saved("c.json", "x", &[link(b'2', "x", "y"), link(b'2', "y", "x")]),
            missing,
        ),
        refused(
            "a device among the files",
            saved("c.json", "l.tar", &[Entry::new(b'4', "disk").device(8, 0).bytes()]),
            "neither a file nor a link",
        ),
        refused(
            "a file that stands twice",
            saved("c.json", "l.tar", &[file("l.tar", "another")]),
            "contains l.tar twice",
        ),
        refused("a file out of the archive", saved("c.json", "l.tar", &[file("../../escape", "x")]), ".."),
        refused(
            "neither of the documents",
            archive(&[file("etc/passwd", "x")]),
            "neither index.json nor manifest.json",
        ),
    ]
}
