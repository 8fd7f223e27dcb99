//! `x-route` as a mapping.

use compose::{Options, Project};
use container_spec::route::Route;

use crate::{folder, load, load_in, options};

fn file(route: &str) -> String {
    format!("services: {{web: {{image: a, x-route: {route}}}}}\nsecrets: {{crt: {{external: true}}}}")
}

#[track_caller]
fn assert_route(project: &Project, expected: &str) {
    let found = project.to_json()["services"]["web"]["x-route"].as_str().unwrap().parse::<Route>();
    assert_eq!(found.unwrap(), expected.parse().unwrap());
}

#[test]
fn a_mapping_means_what_the_string_does() {
    for (keys, rest) in [
        ("path: /api, port: '${PORT:-80}', tls: off", "/api=80,tls=off"),
        ("strip-prefix: yes, allow_http: true, compress: no, sticky: off", ",strip-prefix,allow-http"),
        ("sticky: cart, weight: 5, idle_timeout: 0", ",sticky=cart,weight=5,idle-timeout=0"),
        (
            "allow_ip: [10.0.0.0/8, '::1'], deny_ip: 10.0.0.9",
            ",allow-ip=10.0.0.0/8,allow-ip=::1,deny-ip=10.0.0.9",
        ),
        ("response_header: {Server: '', DNT: 1}", ",response-header=Server:,response-header=DNT:1"),
        (r#"request_header: {A: '"b",tls=off'}"#, r#","request-header=A:""b"",tls=off""#),
    ] {
        assert_route(&load(&file(&format!("{{host: a.test, {keys}}}"))).unwrap(), &format!("a.test{rest}"));
    }
}

#[test]
fn a_list_may_have_both_forms_and_keeps_the_secrets_that_it_names() {
    let model = load(&file("[a.test=80, {host: b.test, tls: 'secret:crt'}]")).unwrap().to_json();
    assert_eq!(
        model["services"]["web"]["x-route"],
        serde_json::json!(["a.test=80", "b.test,tls=secret:crt"])
    );
    assert!(model["secrets"]["crt"].is_object());
}

#[test]
fn overrides_and_previews_change_single_keys() {
    let folder = folder(&[
        ("compose.yaml", &file("{host: a.test, port: 80, tls: 'secret:crt', compress: true}")),
        ("compose.override.yaml", &file("{port: 81, compress: !reset null}")),
        ("compose.preview.yaml", &file("{allow_ip: 10.0.0.1}")),
    ]);
    assert_route(&load_in(folder.path()).unwrap(), "a.test=81,tls=secret:crt");
    let preview = Options { preview: Some("pr-1".into()), ..options(folder.path()) };
    assert_route(&compose::load(&preview).unwrap(), "a.test=81,allow-ip=10.0.0.1");
}

#[test]
fn a_mistake_is_an_error_that_says_what_to_write() {
    for (route, advice) in [
        ("{path: /api}", "has no host"),
        ("{host: '', port: 80}", "its host is empty"),
        ("{host: 'https://a.test'}", "host must be a name"),
        ("{host: a.test, path: api}", "path must start with"),
        ("[{host: a.test, alow_ip: 10.0.0.1}]", "did you mean \"allow_ip\"?"),
        ("{domain: a.test}", "choose from host, path"),
        ("{host: a.test, allow_ip: []}", "allow_ip has no value"),
        ("{host: a.test, basic_auth: }", "basic_auth has no value"),
        ("{host: [a.test, b.test]}", "expected a single value"),
        ("{host: a.test, max_body: 1m, max-body: 2m}", "given twice"),
        ("{host: a.test, request_header: {A: b, a: c}}", "given twice"),
    ] {
        let findings = compose::translate(&load(&file(route)).unwrap()).unwrap().findings;
        assert!(
            findings.iter().any(|it| it.is_error && it.message.contains(advice)),
            "{route}: {findings:?}"
        );
    }
}
