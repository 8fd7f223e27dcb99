//! The attributes of `--output` and `--annotation`.

use super::*;

/// Attributes are separated by spaces here, because `name` has commas.
fn output(kind: &str, attributes: &str) -> Result<Output> {
    let pairs = attributes.split_whitespace().filter_map(|pair| pair.split_once('='));
    let attrs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    Output::parse(&Exporter { r#type: kind.into(), attrs })
}

#[test]
fn each_exporter_of_buildkit_has_a_target() {
    use Target::{Directory, Image, ImageArchive, Tar};
    let targets =
        ["moby", "image", "oci", "docker", "local", "tar"].map(|kind| output(kind, "").unwrap().target);
    assert_eq!(targets, [Image, Image, ImageArchive, ImageArchive, Directory, Tar]);
}

#[test]
fn names_are_normalized_as_docker_does() {
    let names = output("image", "name=app,team/app:1,localhost:5000/app").unwrap().names;
    assert_eq!(
        Vec::from_iter(names.iter().map(Reference::full)),
        ["docker.io/library/app:latest", "docker.io/team/app:1", "localhost:5000/app:latest"]
    );
}

#[test]
fn mistakes_are_refused_before_the_build() {
    let refusals = [
        ("zip", ""),
        ("image", "push=true"),
        ("image", "name=App"),
        ("oci", "compression=estargz"),
        ("image", "name=app push=yes"),
    ]
    .map(|(kind, attributes)| format!("{}\n", output(kind, attributes).unwrap_err()));
    expect_test::expect![[r#"
        unknown output type "zip": use image, registry, oci, docker, local or tar
        an image needs a name to be pushed: add --tag
        invalid tag "App": "App" is not an image reference: the repository name must be lower case
        unsupported compression "estargz": use gzip, zstd or uncompressed
        invalid push "yes": use true or false
    "#]]
    .assert_eq(&refusals.concat());
}

#[test]
fn layers_are_compressed_with_gzip_by_default() {
    let of = |options| codec(&Options::from_list(options)).unwrap();
    assert!(matches!(of(""), Some(Codec::Gzip)));
    assert!(matches!(of("compression=zstd"), Some(Codec::Zstd)));
    assert!(of("compression=uncompressed").is_none());
}

#[test]
fn media_types_are_converted_in_both_directions() {
    let docker = "application/vnd.docker.distribution.manifest.v2+json";
    let legacy = Options::from_list("oci-mediatypes=false");
    assert_eq!(media_type(&legacy, MANIFEST), docker);
    assert_eq!(media_type(&Options::default(), docker), MANIFEST);
    assert_eq!(media_type(&legacy, "application/vnd.in-toto+json"), "application/vnd.in-toto+json");
}

#[test]
fn an_annotation_is_for_the_manifest_unless_it_names_a_level() {
    let options = Options::from_list(
        "annotation.org.a=1,annotation-manifest.b=2,annotation-index.c=3,annotation-manifest-descriptor.d=4",
    );
    let at = |level| json!(annotations(&options, level, None));
    assert_eq!(at(Level::Manifest), json!({"org.a": "1", "b": "2"}));
    assert_eq!(at(Level::Index), json!({"c": "3"}));
    assert_eq!(at(Level::ManifestDescriptor), json!({"d": "4"}));
}

#[test]
fn an_annotation_for_one_platform_overrides_that_for_all() {
    let options = Options::from_list("annotation[linux/arm64].a=arm,annotation-manifest.a=any");
    let on = |platform: &str| json!(annotations(&options, Level::Manifest, Some(&platform.parse().unwrap())));
    assert_eq!(on("linux/arm64"), json!({"a": "arm"}));
    assert_eq!(on("linux/amd64"), json!({"a": "any"}));
}
