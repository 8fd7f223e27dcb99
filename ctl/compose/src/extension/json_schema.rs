//! Roadstead's keys as a JSON schema, with which editors complete and check them.
//!
//! An editor sees one file, before variables are replaced and overrides are merged. So any value may be a variable, and a
//! mapping that can be merged requires no key.

use serde_json::{Map, Value as Json, json};

use super::fields::{self, Field, Kind};
use super::{ALL, AUTOSCALE, CANARY, Extension, Place, ROUTE};

const TRUE: &str = "[Tt]rue|TRUE|[Yy](es)?|YES|[Oo]n|ON";
const FALSE: &str = "[Ff]alse|FALSE|[Nn]o?|NO|[Oo]ff|OFF";

/// The schema, in draft 7. It lets all other keys of a Compose file pass.
pub fn json_schema() -> Json {
    let mut service = place(Place::Service);
    service["properties"]["secrets"] = json!({"items": place(Place::ServiceSecret)});
    let mut volume = place(Place::Volume);
    volume["if"] = json!({"required": ["driver"], "properties": {"driver": {"const": "cluster"}}});
    volume["then"] = json!({"properties": {"driver_opts": driver_options()}});
    let definitions: Map<_, _> = ALL.iter().map(|key| (key.name.to_owned(), definition(key))).collect();
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "$comment": super::reference::NOTICE,
        "title": "Roadstead's keys in a Compose file",
        "properties": {
            "services": {"additionalProperties": service},
            "volumes": {"additionalProperties": volume},
        },
        "definitions": definitions,
    })
}

fn place(place: Place) -> Json {
    let keys = ALL.iter().filter(|key| key.place == place);
    json!({"properties": keys.map(|key| (key.name.to_owned(), link(key.name))).collect::<Map<_, _>>()})
}

fn link(path: &str) -> Json {
    json!({"$ref": format!("#/definitions/{path}")})
}

/// One schema with several types gives clearer messages than a choice between schemas.
fn definition(key: &Extension) -> Json {
    let mut schema = value(key.kind);
    schema["description"] = key.about.into();
    allow(&mut schema, "null");
    if !key.fields.is_empty() {
        allow(&mut schema, "object");
        add_fields(&mut schema, "", key.fields);
    }
    if [ROUTE, AUTOSCALE, CANARY].contains(&key.name) {
        // As patterns, the spellings with hyphens are accepted without being offered.
        for Field { name, .. } in key.fields.iter().filter(|field| field.name.contains('_')) {
            schema["patternProperties"][format!("^{}$", name.replace('_', "-"))] =
                link(&format!("{}/properties/{name}", key.name));
        }
    }
    if key.name == ROUTE {
        allow(&mut schema, "array");
        allow(&mut schema, "integer");
        let has_address = json!([{"required": ["host"]}, {"required": ["port"]}]);
        schema["items"] =
            json!({"type": ["string", "object", "integer"], "anyOf": has_address, "allOf": [link(ROUTE)]});
    }
    schema
}

fn driver_options() -> Json {
    let mut schema = json!({});
    add_fields(&mut schema, "", fields::CLUSTER_DRIVER);
    add_fields(&mut schema, "backup-", fields::BACKUP);
    schema
}

fn add_fields(schema: &mut Json, prefix: &str, fields: &[Field]) {
    schema["additionalProperties"] = false.into();
    for field in fields {
        let mut property = value(field.kind);
        property["description"] = field.about.into();
        schema["properties"][format!("{prefix}{}", field.name)] = property;
    }
}

fn allow(schema: &mut Json, name: &str) {
    if let Some(types) = schema["type"].as_array_mut() {
        types.push(name.into());
    }
}

fn value(kind: Kind) -> Json {
    let or_variable = |pattern: &str| format!(r"^({pattern})$|\$");
    match kind {
        Kind::Text => json!({"type": ["string"]}),
        Kind::Scalar => json!({"type": ["string", "number", "boolean"]}),
        Kind::Flag => {
            json!({"type": ["boolean", "string"], "pattern": or_variable(&format!("{TRUE}|{FALSE}"))})
        }
        Kind::Off => {
            json!({"type": ["boolean", "string"], "pattern": or_variable(FALSE), "not": {"const": true}})
        }
        Kind::Count => json!({"type": ["integer", "string"], "minimum": 0, "pattern": or_variable("[0-9]+")}),
        Kind::Duration => {
            let pattern = or_variable("0|([0-9.]+([nuµm]?s|[mhdw]))+");
            json!({"anyOf": [{"type": "string", "pattern": pattern}, {"const": 0}]})
        }
        Kind::Word(words) => json!({"anyOf": [{"enum": words}, {"type": "string", "pattern": r"\$"}]}),
        Kind::Texts => json!({"type": ["string", "array"], "items": value(Kind::Text), "minItems": 1}),
        Kind::Headers => {
            let mut schema = value(Kind::Texts);
            allow(&mut schema, "object");
            schema["additionalProperties"] = value(Kind::Scalar);
            schema
        }
    }
}
