//! Hides the values of environment variables and of routes' request headers, and Splunk's token. Pure.

use controller_core::ContainerSpec;
use proto::v1;
use serde_json::Value;

/// Shown in place of a hidden value.
pub const HIDDEN: &str = "<hidden>";
/// The only log option that is a credential.
const TOKEN: &str = "splunk-token";

/// Hides the values that a route adds to requests, which are often credentials.
pub fn route(route: &mut v1::Route) {
    route
        .request_headers
        .values_mut()
        .filter(|value| !value.is_empty())
        .for_each(|value| HIDDEN.clone_into(value));
}

/// Hides the values in a service.
pub fn service(service: &mut v1::Service) {
    for spec in service.spec.iter_mut().chain(service.previous_spec.as_deref_mut()) {
        spec.container.iter_mut().for_each(container);
        spec.options.iter_mut().for_each(hooks);
        spec.routes.iter_mut().for_each(route);
        json(&mut spec.docker_spec);
    }
}

/// Hides the values in a revision.
pub fn revision(revision: &mut v1::Revision) {
    revision.container.iter_mut().for_each(container);
    revision.options.iter_mut().for_each(hooks);
    json(&mut revision.docker_spec);
}

fn container(container: &mut v1::ContainerSpec) {
    container.env.iter_mut().for_each(variable);
    if let Some(token) = container.logging.as_mut().and_then(|logging| logging.options.get_mut(TOKEN)) {
        HIDDEN.clone_into(token);
    }
}

fn hooks(options: &mut v1::TaskOptions) {
    options
        .post_start
        .iter_mut()
        .chain(&mut options.pre_stop)
        .flat_map(|hook| &mut hook.env)
        .for_each(variable);
}

fn variable(entry: &mut String) {
    if let Some(at) = entry.find('=') {
        entry.replace_range(at + 1.., HIDDEN);
    }
}

/// A line's attributes do not say which are variables and which labels, so only the tag stays.
pub fn log_line(line: &mut v1::LogLine) {
    line.attributes
        .iter_mut()
        .filter(|(key, _)| *key != "tag")
        .for_each(|(_, value)| HIDDEN.clone_into(value));
}

/// A service as Docker's clients send it, or an inspected container. What cannot be parsed is dropped.
pub fn json(text: &mut String) {
    edit_json(text, |key, value| match key {
        _ if key.eq_ignore_ascii_case("env") => variable(value),
        TOKEN => HIDDEN.clone_into(value),
        _ => {}
    });
}

/// Hides what the health check of an inspected container has printed.
pub fn health_output(text: &mut String) {
    edit_json(text, |key, value| {
        if key.eq_ignore_ascii_case("output") {
            HIDDEN.clone_into(value);
        }
    });
}

/// Calls `edit` for each string in a document, with its key.
fn edit_json(text: &mut String, edit: fn(&str, &mut String)) {
    fn walk(key: &str, value: &mut Value, edit: fn(&str, &mut String)) {
        match value {
            Value::Object(fields) => fields.iter_mut().for_each(|(key, value)| walk(key, value, edit)),
            Value::Array(items) => items.iter_mut().for_each(|item| walk(key, item, edit)),
            Value::String(text) => edit(key, text),
            _ => {}
        }
    }
    let Ok(mut document) = serde_json::from_str(text) else { return text.clear() };
    walk("", &mut document, edit);
    *text = document.to_string();
}

/// Keeps the plan of an update from confirming a guess. A value that is still hidden counts as unchanged, and any other
/// one as changed, also if it is the right one.
pub fn planned(wanted: &mut v1::ContainerSpec, current: &ContainerSpec) {
    let mut shown = current.env.clone();
    shown.iter_mut().for_each(variable);
    if wanted.env == shown {
        wanted.env.clone_from(&current.env);
    } else {
        wanted.env.iter_mut().for_each(variable);
    }
    if let Some(token) = wanted.logging.as_mut().and_then(|logging| logging.options.get_mut(TOKEN)) {
        let unchanged = current.logging.options.get(TOKEN).filter(|_| token == HIDDEN);
        unchanged.map_or(HIDDEN, String::as_str).clone_into(token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_is_left_anywhere_in_a_service() {
        let options = [(TOKEN.to_owned(), "s3cret".to_owned())].into();
        let container = v1::ContainerSpec {
            env: vec!["KEY=s3cret=s3cret".to_owned()],
            logging: Some(v1::Logging { driver: "splunk".to_owned(), options }),
            ..Default::default()
        };
        let sent =
            r#"{"A":{"Env":["KEY=s3cret"],"Labels":{"env":"prod"},"Options":{"splunk-token":"s3cret"}}}"#;
        let spec = v1::ServiceSpec {
            container: Some(container),
            docker_spec: sent.to_owned(),
            ..Default::default()
        };
        let damaged = v1::ServiceSpec { docker_spec: sent[1..].to_owned(), ..spec.clone() };
        let mut shown =
            v1::Service { spec: Some(spec), previous_spec: Some(Box::new(damaged)), ..Default::default() };
        service(&mut shown);
        let text = format!("{shown:?}");
        assert!(!text.contains("s3cret") && text.contains("prod"), "{text}");
        assert_eq!(text.matches("KEY=<hidden>").count(), 3);
    }
}
