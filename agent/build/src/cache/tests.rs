//! Exporting and importing cache records.

use super::*;
use crate::error::Error;

fn layer(content: &str) -> DraftLayer {
    DraftLayer { diff_id: Digest::of(content.as_bytes()), descriptor: json!({"size": content.len()}) }
}

fn entry(key: &str, content: &str) -> Entry {
    Entry { key: key.into(), recipe: None, layer: layer(content), created_ms: 1000 }
}

/// The manifest that `--cache-to` writes for these entries.
fn exported(entries: &[Entry]) -> Draft {
    let layers = entries.iter().map(|entry| entry.layer.clone()).collect();
    Draft { config: [records(entries, None)].into_iter().collect(), layers }
}

fn imported(manifests: &[Draft]) -> Cache {
    let cache = Cache::default();
    for (number, manifest) in manifests.iter().enumerate() {
        cache.import(manifest, &Store::Client(number.to_string()));
    }
    cache
}

/// Caches in registries outlive releases, so this format must stay readable.
#[test]
fn the_exported_format() {
    let entries =
        [entry("base:run", "a"), Entry { recipe: Some("recipe".into()), ..entry("base:copy", "b") }];
    expect_test::expect![[r#"
        {
          "roadstead.cache.v1": [
            {
              "created_ms": 1000,
              "key": "base:run",
              "layer": "sha256:ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb"
            },
            {
              "created_ms": 1000,
              "key": "base:copy",
              "layer": "sha256:3e23e8160039594a33894f6564e1b1348bbd7a0088d42c4acb73eeaed59c009d",
              "recipe": "recipe"
            }
          ]
        }"#]]
    .assert_eq(&format!("{:#}", json!(exported(&entries).config)));
}

#[test]
fn an_exported_entry_is_found_by_key_and_by_recipe() {
    let cache = imported(&[exported(&[Entry { recipe: Some("recipe".into()), ..entry("key", "a") }])]);
    let (found, _) = cache.imported("key").unwrap();
    assert_eq!((found.layer, found.created_ms), (layer("a"), 1000));
    assert_eq!(cache.key_of("recipe").as_deref(), Some("key"));
    assert!(cache.imported("other").is_none());
}

#[test]
fn a_layer_that_was_compressed_by_a_push_is_still_found() {
    let mut manifest = exported(&[entry("key", "a")]);
    manifest.layers[0].descriptor = json!({"size": 77});
    assert_eq!(imported(&[manifest]).imported("key").unwrap().0.layer.size(), 77);
}

#[test]
fn the_first_source_of_a_key_wins() {
    let cache =
        imported(&[exported(&[entry("key", "a")]), exported(&[entry("key", "b"), entry("more", "c")])]);
    assert_eq!(cache.imported("key").unwrap().0.layer, layer("a"));
    assert!(matches!(cache.imported("more").unwrap().1, Store::Client(id) if id == "1"));
}

#[test]
fn a_record_without_its_layer_is_ignored() {
    let mut manifest =
        exported(&[entry("kept", "a"), Entry { recipe: Some("recipe".into()), ..entry("lost", "b") }]);
    manifest.layers.pop();
    let cache = imported(&[manifest]);
    assert!(cache.imported("kept").is_some());
    assert!(cache.imported("lost").is_none() && cache.key_of("recipe").is_none());
}

#[test]
fn malformed_records_are_an_empty_cache() {
    for malformed in [json!(null), json!("text"), json!([{"key": "key", "layer": "../a", "created_ms": 1}])] {
        let mut manifest = exported(&[entry("key", "a")]);
        manifest.config[RECORDS] = malformed;
        assert!(imported(&[manifest]).imported("key").is_none());
    }
}

#[test]
fn mode_min_exports_the_layers_of_the_image_and_mode_max_all() {
    let cache = Cache::default();
    cache.note_use(entry("runtime", "app"));
    cache.note_use(entry("builder", "compiler"));
    let keys = |entries: Vec<Entry>| Vec::from_iter(entries.into_iter().map(|entry| entry.key));
    assert_eq!(keys(cache.used(Some(&[&layer("app").diff_id].into()))), ["runtime"]);
    assert_eq!(keys(cache.used(None)), ["builder", "runtime"]);
}

#[test]
fn source_date_epoch_makes_records_reproducible() {
    let built_at = |created_ms| records(&[Entry { created_ms, ..entry("key", "a") }], Some(0));
    assert_eq!(built_at(1), built_at(2));
}

#[test]
fn a_source_is_imported_once() {
    let cache = Cache::default();
    assert!(cache.add_source("app:cache", None));
    assert!(!cache.add_source("app:cache", None));
    assert!(cache.add_source("app:cache", Some("sha256:1")));
}

#[test]
fn a_cache_is_in_a_registry_or_in_a_directory() {
    let parse = |kind, options| store(kind, &Options::from_list(options), "dest");
    assert!(
        matches!(parse("registry", "ref=example.com/app:cache"), Ok(Store::Registry(name)) if name.tag() == Some("cache"))
    );
    assert!(matches!(parse("local", "dest=/cache"), Ok(Store::Client(id)) if id == "local:/cache"));
    assert!(matches!(
        parse("local", "src=/cache"),
        Err(Error::Invalid(Invalid::MissingCacheOption { key: "dest", .. }))
    ));
    assert!(matches!(parse("registry", "ref=A B"), Err(Error::Invalid(Invalid::Value { .. }))));
    assert!(matches!(parse("gha", ""), Err(Error::Invalid(Invalid::UnsupportedCache(_)))));
}
