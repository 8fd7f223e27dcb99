//! The build refuses a call whose rules are missing or contradict each other.

#[path = "../build/rules.rs"]
mod rules;

fn table(service_option: &str, rules: &str) -> Result<String, String> {
    let folder = tempfile::tempdir().unwrap();
    let text = format!(
        "syntax = 'proto3'; package roadstead.v1; import 'roadstead/v1/rules.proto';
        service New {{ {service_option} rpc GetAll(Rules) returns (Rules) {{ option (rules) = {{ {rules} }}; }} }}"
    );
    std::fs::write(folder.path().join("new.proto"), text).unwrap();
    let mut compiler = protox::Compiler::new([folder.path(), env!("CARGO_MANIFEST_DIR").as_ref()]).unwrap();
    rules::table(&compiler.open_file("new.proto").unwrap().descriptor_pool())
        .map_err(|error| error.to_string())
}

#[test]
fn every_rule_has_to_be_stated() {
    let agent = "option (served_by) = DAEMON_AGENT;";
    let whole = "callers: USERS role: VIEWER consistency: LOCAL object: NODE";
    assert!(table(agent, whole).unwrap().contains("/roadstead.v1.New/GetAll"));
    assert!(table("", whole).unwrap_err().contains("served_by"));
    for (old, new, reason) in [
        (whole, "", "`callers`"),
        ("role: VIEWER", "", "`role`"),
        ("consistency: LOCAL", "", "`consistency`"),
        ("object: NODE", "", "`object`"),
        ("USERS", "NODES", "not for USERS"),
        ("LOCAL", "LEADER", "must be LOCAL"),
    ] {
        let error = table(agent, &whole.replace(old, new)).unwrap_err();
        assert!(error.starts_with("/roadstead.v1.New/GetAll") && error.contains(reason), "{error}");
    }
}
