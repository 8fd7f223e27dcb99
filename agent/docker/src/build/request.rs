//! The parameters of `POST /build`, as a request to the builder.

use std::collections::HashMap;

use agent_engine::image::Reference;
use buildkit::control::{Exporter, SolveRequest};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::error::ApiError;
use crate::query::{Params, flag, platform, text};

/// Parameters that the builder knows by another name.
const RENAMED: [(&str, &str); 6] = [
    ("dockerfile", "filename"),
    ("target", "target"),
    ("networkmode", "force-network-mode"),
    ("cgroupparent", "cgroup-parent"),
    ("shmsize", "shm-size"),
    ("memory", "memory"),
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    r#type: String,
    attrs: Option<HashMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Ulimit {
    name: String,
    soft: i64,
    hard: i64,
}

fn json<T: DeserializeOwned + Default>(params: &Params, key: &str) -> Result<T, ApiError> {
    let read =
        serde_json::from_str(text(params, key).filter(|text| !text.trim().is_empty()).unwrap_or("null"));
    read.map(Option::unwrap_or_default).map_err(|error| ApiError::BadRequest(format!("{key}: {error}")))
}

fn all<'p>(params: &'p Params, wanted: &str) -> Vec<&'p str> {
    params
        .iter()
        .filter(|(key, value)| key == wanted && !value.is_empty())
        .map(|(_, value)| value.as_str())
        .collect()
}

pub(super) fn read(params: &Params) -> Result<SolveRequest, ApiError> {
    let names = all(params, "t");
    if let Some(error) = names.iter().find_map(|name| name.parse::<Reference>().err()) {
        return Err(ApiError::BadRequest(format!("invalid reference format: {error}")));
    }
    let mut outputs: Vec<Output> = json(params, "outputs")?;
    if outputs.is_empty() {
        outputs.push(Output { r#type: "moby".to_owned(), attrs: None });
    }
    let exporter = |Output { r#type, attrs }| Exporter {
        r#type,
        attrs: [("name".to_owned(), names.join(","))].into_iter().chain(attrs.unwrap_or_default()).collect(),
    };
    let session = text(params, "session").unwrap_or_default();
    if session.is_empty() && text(params, "version") == Some("2") {
        return Err(ApiError::BadRequest("a build with version=2 needs a session".to_owned()));
    }
    Ok(SolveRequest {
        r#ref: text(params, "buildid").filter(|id| !id.is_empty()).unwrap_or(session).to_owned(),
        session: session.to_owned(),
        frontend: "dockerfile.v0".to_owned(),
        frontend_attrs: options(params)?,
        exporters: outputs.into_iter().map(exporter).collect(),
        // These clients have no --allow, and Docker grants them this.
        entitlements: vec!["network.host".to_owned()],
        ..SolveRequest::default()
    })
}

fn options(params: &Params) -> Result<HashMap<String, String>, ApiError> {
    let given = |key| {
        text(params, key).filter(|value| *value != "0" || key == "target").unwrap_or_default().to_owned()
    };
    let number = |key| given(key).parse::<u64>().ok().filter(|number| *number > 0);
    let cpus = number("cpuquota")
        .map(|quota| quota.saturating_mul(1_000_000_000) / number("cpuperiod").unwrap_or(100_000));
    let hosts = all(params, "extrahosts")
        .into_iter()
        .flat_map(|one| serde_json::from_str(one).unwrap_or_else(|_| vec![one.to_owned()]));
    let ulimits = json::<Vec<Ulimit>>(params, "ulimits")?
        .into_iter()
        .map(|Ulimit { name, soft, hard }| format!("{name}={soft}:{hard}"));
    let computed = [
        ("nano-cpus", cpus.map(|cpus| cpus.to_string()).unwrap_or_default()),
        ("platform", platform(params)?.map(|platform| platform.to_string()).unwrap_or_default()),
        ("add-hosts", hosts.collect::<Vec<_>>().join(",")),
        ("ulimit", ulimits.collect::<Vec<_>>().join(",")),
        ("cache-from", json::<Vec<String>>(params, "cachefrom")?.join(",")),
        ("image-resolve-mode", if flag(params, "pull") { "pull" } else { "" }.to_owned()),
        ("context", Some(given("remote")).filter(|remote| remote != "client-session").unwrap_or_default()),
    ];
    let pairs = RENAMED.map(|(key, name)| (name, given(key))).into_iter().chain(computed);
    let mut options: HashMap<_, _> =
        pairs.filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value)).collect();
    options.extend(flag(params, "nocache").then(|| ("no-cache".to_owned(), String::new())));
    for (key, prefix) in [("buildargs", "build-arg"), ("labels", "label")] {
        let map: HashMap<String, Option<String>> = json(params, key)?;
        options
            .extend(map.into_iter().filter_map(|(name, value)| Some((format!("{prefix}:{name}"), value?))));
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::params;

    fn options_of(query: &str) -> String {
        let options = read(&params(query)).unwrap().frontend_attrs;
        let mut options: Vec<_> = options.iter().map(|(name, value)| format!("{name}={value}")).collect();
        options.sort();
        options.join(" ")
    }

    #[test]
    fn parameters_become_the_options_of_the_dockerfile_frontend() {
        for (query, expected) in [
            // Docker's client sends every parameter, set or not.
            (
                "buildargs={}&cachefrom=[]&cpuperiod=0&cpuquota=0&labels={}&memory=0&shmsize=0&target=&ulimits=null",
                "",
            ),
            ("dockerfile=ci/Dockerfile&target=0&nocache=1", "filename=ci/Dockerfile no-cache= target=0"),
            (r#"buildargs={"A":"1","UNSET":null}&labels={"team":""}"#, "build-arg:A=1 label:team="),
            ("cpuquota=50000", "nano-cpus=500000000"),
            ("cpuquota=50000&cpuperiod=25000&memory=1024", "memory=1024 nano-cpus=2000000000"),
            (r#"extrahosts=a:10.0.0.1&extrahosts=["b:10.0.0.2"]"#, "add-hosts=a:10.0.0.1,b:10.0.0.2"),
            (r#"ulimits=[{"Name":"nofile","Soft":1,"Hard":2}]"#, "ulimit=nofile=1:2"),
            (r#"cachefrom=["a","b"]&pull=True"#, "cache-from=a,b image-resolve-mode=pull"),
            ("platform=linux/arm64&networkmode=host", "force-network-mode=host platform=linux/arm64"),
            ("remote=https://git.example/app.git", "context=https://git.example/app.git"),
            ("remote=client-session&version=2&session=s", ""),
        ] {
            assert_eq!(options_of(query), expected, "{query}");
        }
    }

    #[test]
    fn all_tags_go_to_the_image_exporter() {
        let exporters = read(&params("t=app:1&t=app:latest")).unwrap().exporters;
        assert_eq!(exporters.len(), 1);
        assert_eq!(exporters[0].r#type, "moby");
        assert_eq!(exporters[0].attrs["name"], "app:1,app:latest");
    }

    #[test]
    fn invalid_parameters_are_named() {
        for (query, reason) in [
            ("t=a b", "invalid reference format"),
            ("version=2", "needs a session"),
            ("buildargs=[1]", "buildargs"),
            ("platform={", "invalid platform"),
        ] {
            let message = read(&params(query)).unwrap_err().message();
            assert!(message.contains(reason), "{query}: {message}");
        }
    }
}
