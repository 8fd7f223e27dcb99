//! What a provenance states, and what it keeps to itself.

use super::*;
use crate::plan::tests::planned;

fn statement(options: &str) -> Value {
    let provenance = Provenance {
        id: "build-1",
        request: &Options::from_list(
            "target=app,context=https://me:hunter2@example.com/app.git,build-arg:TOKEN=private,label:team=web",
        ),
        materials: [("pkg:docker/os@1".to_owned(), "sha256:abc".to_owned())].into(),
        started: Timestamp::UNIX_EPOCH,
        finished: Timestamp::from_second(60).unwrap(),
    };
    provenance.statement(&Options::from_list(options), &planned("FROM os", "").unwrap().definition)
}

#[test]
fn the_default_has_materials_and_times_but_no_build_arguments_or_dockerfile() {
    let text = format!("{:#}", statement("")).replace(&Platform::host().to_string(), "HOST");
    expect_test::expect![[r#"
        {
          "_type": "https://in-toto.io/Statement/v0.1",
          "predicate": {
            "buildType": "https://mobyproject.org/buildkit@v1",
            "builder": {
              "id": ""
            },
            "invocation": {
              "configSource": {
                "entryPoint": "Dockerfile"
              },
              "environment": {
                "platform": "HOST"
              },
              "parameters": {
                "args": {
                  "context": "https://example.com/app.git",
                  "target": "app"
                },
                "frontend": "dockerfile.v0"
              }
            },
            "materials": [
              {
                "digest": {
                  "sha256": "abc"
                },
                "uri": "pkg:docker/os@1"
              }
            ],
            "metadata": {
              "buildFinishedOn": "1970-01-01T00:01:00Z",
              "buildInvocationID": "build-1",
              "buildStartedOn": "1970-01-01T00:00:00Z",
              "completeness": {
                "environment": true,
                "materials": false,
                "parameters": false
              },
              "https://mobyproject.org/buildkit@v1#metadata": {
                "vcs": {}
              },
              "reproducible": false
            }
          },
          "predicateType": "https://slsa.dev/provenance/v0.2",
          "subject": []
        }"#]]
    .assert_eq(&text);
}

#[test]
fn mode_max_adds_arguments_labels_and_the_dockerfile_but_no_password() {
    let text = statement("mode=max").to_string();
    for expected in
        [r#""build-arg:TOKEN":"private""#, r#""label:team":"web""#, &BASE64_STANDARD.encode("FROM os")]
    {
        assert!(text.contains(expected), "{expected} is not in {text}");
    }
    assert!(!text.contains("hunter2"), "{text}");
}

#[test]
fn version_1_has_the_same_facts_under_its_own_names() {
    let statement = statement("version=v1,builder-id=https://ci.example.com");
    let predicate = &statement["predicate"];
    assert_eq!(statement["predicateType"], "https://slsa.dev/provenance/v1");
    assert_eq!(predicate["buildDefinition"]["resolvedDependencies"][0]["digest"], json!({"sha256": "abc"}));
    assert_eq!(predicate["runDetails"]["builder"]["id"], "https://ci.example.com");
    assert_eq!(predicate["runDetails"]["metadata"]["invocationId"], "build-1");
}
