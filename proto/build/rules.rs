//! Reads the options of `rules.proto` from all services, and writes the table that `src/rules.rs` includes.

use std::collections::BTreeMap;
use std::error::Error;

use heck::ToUpperCamelCase as _;
use protox::prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage as _, Value};

/// The source of a `&[Rpc]`, sorted by path. Fails for a call whose rules are missing or contradict each other.
pub(crate) fn table(pool: &DescriptorPool) -> Result<String, Box<dyn Error>> {
    let extension = |name: &str| {
        pool.get_extension_by_name(&format!("roadstead.v1.{name}")).ok_or(format!("rules.proto lacks {name}"))
    };
    let served_by = extension("served_by")?;
    let rules = extension("rules")?;
    let external = extension("external")?;

    let mut rows = BTreeMap::new();
    let mut add = |service: &str, method: &str, daemons: &[String], rules: &Value| {
        let path = format!("/{service}/{method}");
        let fields = fields(daemons, rules).map_err(|why| format!("{path} {why}; see rules.proto"))?;
        rows.insert(path.clone(), format!("Rpc {{ path: {path:?}, {fields} }},\n"));
        Ok::<(), String>(())
    };
    for service in pool.services() {
        let daemons = variants(&served_by.kind(), &service.options().get_extension(&served_by));
        for method in service.methods() {
            add(service.full_name(), method.name(), &daemons, &method.options().get_extension(&rules))?;
        }
    }
    let options = external.parent_file().options();
    for entry in list(&options.get_extension(&external)).iter().filter_map(Value::as_message) {
        let field = |name: &str| entry.get_field_by_name(name).ok_or(format!("ExternalRules lacks {name}"));
        let service = field("service")?;
        let daemons = enum_field(entry, "served_by");
        for method in list(&*field("methods")?).iter().filter_map(Value::as_str) {
            add(service.as_str().unwrap_or_default(), method, &daemons, &*field("rules")?)?;
        }
    }
    Ok(format!("&[\n{}]\n", rows.into_values().collect::<String>()))
}

/// The source of the fields of one `Rpc`, but for its path.
fn fields(daemons: &[String], rules: &Value) -> Result<String, String> {
    let rules = rules.as_message().ok_or("has no rules")?;
    let required = |name: &str| match enum_field(rules, name).join(", ") {
        values if values.is_empty() => Err(format!("does not state `{name}` in `option (rules)`")),
        values => Ok(values),
    };
    let served_by = daemons.join(", ");
    if served_by.is_empty() {
        return Err("is in a service without `option (served_by)`".to_owned());
    }
    let callers = required("callers")?;
    let consistency = required("consistency")?;
    let object = required("object")?;
    if served_by == "Daemon::Agent" && consistency != "Consistency::Local" {
        return Err("is served by agents, so its consistency must be LOCAL".to_owned());
    }
    let role = match callers.contains("Callers::Users") {
        true => format!("Some({})", required("role")?),
        false if rules.has_field_by_name("role") => return Err("has a role, but is not for USERS".to_owned()),
        false => "None".to_owned(),
    };
    let accepts_old_certificate = rules.has_field_by_name("accepts_old_certificate");
    Ok(format!(
        "served_by: &[{served_by}], callers: &[{callers}], role: {role}, consistency: {consistency}, \
         object: {object}, accepts_old_certificate: {accepts_old_certificate}"
    ))
}

fn enum_field(message: &DynamicMessage, name: &str) -> Vec<String> {
    let field = message.descriptor().get_field_by_name(name);
    field.map(|field| variants(&field.kind(), &message.get_field(&field))).unwrap_or_default()
}

/// The values of an enum field as prost names them, without the unspecified one.
fn variants(kind: &Kind, value: &Value) -> Vec<String> {
    let Some(kind) = kind.as_enum() else { return Vec::new() };
    let numbers = list(value).iter().filter_map(Value::as_enum_number).filter(|number| *number != 0);
    let names = numbers.filter_map(|number| Some(kind.get_value(number)?.name().to_upper_camel_case()));
    names.map(|name| format!("{}::{}", kind.name(), name.trim_start_matches(kind.name()))).collect()
}

fn list(value: &Value) -> &[Value] {
    value.as_list().unwrap_or(std::slice::from_ref(value))
}
