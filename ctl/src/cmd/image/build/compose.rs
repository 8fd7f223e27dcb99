//! A Compose service's `build`, in the canonical form of `docker compose config`, as flags of `ctl build`.

use std::path::{Path, PathBuf};

use clap::{Args as _, FromArgMatches as _};
use serde_json::Value;
use tempfile::TempDir;

use super::Args;
use crate::error::{CommandError, Kind};

/// The flags so far, and the files that they name.
struct Flags<'a> {
    model: &'a Value,
    context: &'a str,
    words: Vec<String>,
    files: TempDir,
}

/// The flags that build image `name`, and temporary files that must outlive the build.
pub(in crate::cmd::image) fn args(
    name: &str,
    build: &Value,
    model: &Value,
) -> Result<(Args, TempDir), CommandError> {
    let invalid = |key: &str, why: &str| {
        CommandError::new(Kind::Invalid, format!("cannot build {name}: build{key}: {why}"))
    };
    let keys = build.as_object().ok_or_else(|| invalid("", "expected a mapping"))?;
    let files = tempfile::tempdir().map_err(|error| super::file_error(&std::env::temp_dir(), &error))?;
    let context = build["context"].as_str().unwrap_or(".");
    let mut flags = Flags { model, context, words: vec!["build".to_owned()], files };
    flags.set("tag", name);
    // Its layers will cross the network. The build cache keeps the compressed ones.
    flags.set("export", "type=image,compression=gzip");
    for (key, value) in keys.iter().filter(|(_, value)| !value.is_null()) {
        if key != "dockerfile" || build["dockerfile_inline"].is_null() {
            flags.add(key, value).map_err(|why| invalid(&format!(".{key}"), &why))?;
        }
    }
    flags.words.extend(["--".to_owned(), context.to_owned()]);
    let parsed = Args::augment_args(clap::Command::new("build")).try_get_matches_from(&flags.words);
    let mut args = parsed.and_then(|matches| Args::from_arg_matches(&matches)).map_err(|error| {
        invalid("", error.to_string().lines().next().unwrap_or_default().trim_start_matches("error: "))
    })?;
    args.is_step = true;
    Ok((args, flags.files))
}

impl Flags<'_> {
    /// In one word, so that no value is taken for a flag.
    fn set(&mut self, flag: &str, value: &str) {
        self.words.push(format!("--{flag}={value}"));
    }

    fn each(&mut self, flag: &str, value: &Value) -> Result<(), String> {
        entries(value)?.iter().for_each(|entry| self.set(flag, entry));
        Ok(())
    }

    fn add(&mut self, key: &str, value: &Value) -> Result<(), String> {
        let flag = key.replace('_', "-");
        match key {
            "context" => drop(text(value)?),
            "dockerfile" => {
                let is_remote = super::request::is_url(self.context);
                let file = Path::new(if is_remote { "" } else { self.context }).join(text(value)?);
                self.set("file", &file.to_string_lossy());
            }
            "dockerfile_inline" => {
                let file = self.write("Dockerfile", &text(value)?)?;
                self.set("file", &file.to_string_lossy());
            }
            "args" => self.each("build-arg", value)?,
            "labels" => self.each("label", value)?,
            "tags" => self.each("tag", value)?,
            "platforms" => self.each("platform", value)?,
            "entitlements" => self.each("allow", value)?,
            "extra_hosts" => self.each("add-host", value)?,
            "ssh" | "cache_from" | "cache_to" | "no_cache_filter" => self.each(&flag, value)?,
            "target" | "shm_size" | "provenance" | "sbom" => self.set(&flag, &text(value)?),
            "no_cache" | "pull" => self.words.extend(is_on(value)?.then(|| format!("--{flag}"))),
            "privileged" => self.words.extend(is_on(value)?.then(|| "--allow=security.insecure".to_owned())),
            "network" => {
                self.set("network", &text(value)?);
                self.words.extend((value == "host").then(|| "--allow=network.host".to_owned()));
            }
            "additional_contexts" => {
                for entry in entries(value)? {
                    self.set("build-context", &named_context(&entry, self.model)?);
                }
            }
            "ulimits" => {
                for (name, limit) in value.as_object().ok_or("expected a mapping")? {
                    let limit = match limit.is_object() {
                        true => ["soft", "hard"]
                            .map(|end| text(&limit[end]).unwrap_or_else(|_| "0".into()))
                            .join(":"),
                        false => text(limit)?,
                    };
                    self.set("ulimit", &format!("{name}={limit}"));
                }
            }
            "secrets" => {
                value.as_array().ok_or("expected a list")?.iter().try_for_each(|one| self.secret(one))?;
            }
            "isolation" if value == "default" || value == "" => {}
            "isolation" => return Err("only \"default\" exists on Linux; remove the key".to_owned()),
            _ if key.starts_with("x-") || key == "#extensions" => {}
            _ => return Err("this key is not supported; remove it".to_owned()),
        }
        Ok(())
    }

    fn secret(&mut self, usage: &Value) -> Result<(), String> {
        let source = usage.as_str().or(usage["source"].as_str()).ok_or("a secret needs a source")?;
        if let Some(key) = ["uid", "gid", "mode"].into_iter().find(|key| !usage[key].is_null()) {
            return Err(format!(
                "{source}: {key} is not supported; set it in RUN --mount=type=secret,{key}=..."
            ));
        }
        let id = usage["target"].as_str().filter(|target| !target.is_empty()).unwrap_or(source);
        let secret = &self.model["secrets"][source];
        let from = match ["content", "file", "environment"].map(|key| secret[key].as_str()) {
            [Some(content), ..] => {
                format!("src={}", self.write(&self.words.len().to_string(), content)?.display())
            }
            [_, Some(file), _] => format!("src={file}"),
            [.., Some(variable)] => format!("env={variable}"),
            _ => return Err(format!("{source}: a build needs a secret with `file` or `environment`")),
        };
        if id.contains('"') || from.contains('"') {
            return Err(format!("{source}: its name and path must not contain a double quote"));
        }
        self.set("secret", &format!("\"id={id}\",\"{from}\""));
        Ok(())
    }

    /// A file that only this user can read.
    fn write(&self, name: &str, content: &str) -> Result<PathBuf, String> {
        use std::io::Write as _;
        use std::os::unix::fs::OpenOptionsExt as _;
        let path = self.files.path().join(name);
        let file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(&path);
        let written = file.and_then(|mut file| file.write_all(content.as_bytes()));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        Ok(path)
    }
}

/// `NAME=service:OTHER` means the image of that service, which must have been built before.
fn named_context(entry: &str, model: &Value) -> Result<String, String> {
    let Some((name, service)) = entry.split_once("=service:") else { return Ok(entry.to_owned()) };
    let other = model["services"].get(service).ok_or_else(|| format!("there is no service {service}"))?;
    let default = || format!("{}-{service}", model["name"].as_str().unwrap_or_default());
    Ok(format!("{name}=docker-image://{}", other["image"].as_str().map_or_else(default, str::to_owned)))
}

fn text(value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err("expected a string".to_owned()),
    }
}

fn is_on(value: &Value) -> Result<bool, String> {
    text(value).ok().and_then(|text| text.parse().ok()).ok_or_else(|| "expected true or false".to_owned())
}

/// The items of a list, or those of a mapping as `KEY=VALUE`; a key without a value stands alone.
pub(in crate::cmd::image) fn entries(value: &Value) -> Result<Vec<String>, String> {
    let mut all = Vec::new();
    match value {
        Value::Array(items) => {
            for item in items {
                all.extend(entries(item)?);
            }
        }
        Value::Object(pairs) => {
            for (key, value) in pairs {
                match value {
                    Value::Null => all.push(key.clone()),
                    _ => all.extend(entries(value)?.iter().map(|value| format!("{key}={value}"))),
                }
            }
        }
        _ => all.push(text(value)?),
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn keys_become_flags() {
        let build = json!({
            "context": "/shop", "dockerfile": "web/Dockerfile", "args": {"A": "--x=1", "B": null}, "pull": true,
            "no_cache": false, "shm_size": "1024", "ulimits": {"nofile": {"soft": 1, "hard": 2}}, "tags": ["b"],
            "secrets": [{"source": "key", "target": "id"}], "additional_contexts": {"base": "service:db"},
        });
        let model = json!({"name": "shop", "services": {"db": {}}, "secrets": {"key": {"file": "/a,b"}}});
        let (args, _) = args("a", &build, &model).unwrap();
        assert_eq!((args.path.as_str(), args.file), ("/shop", Some("/shop/web/Dockerfile".into())));
        assert_eq!((args.pull, args.no_cache, args.shm_size), (true, false, Some(1024)));
        assert_eq!([args.tag, args.build_arg].concat(), ["a", "b", "A=--x=1", "B"]);
        assert_eq!([args.ulimit, args.secret].concat(), ["nofile=1:2", r#""id=id","src=/a,b""#]);
        assert_eq!(args.build_context, ["base=docker-image://shop-db"]);
    }

    #[test]
    fn what_cannot_be_honoured_is_named() {
        for (build, named) in [
            (json!({"isolation": "hyperv"}), "build.isolation"),
            (json!({"colour": "red"}), "build.colour"),
            (json!({"pull": []}), "build.pull"),
            (json!({"secrets": [{"source": "a", "mode": 256}]}), "build.secrets: a: mode"),
            (json!({"secrets": ["external"]}), "build.secrets: external"),
        ] {
            let error = args("a", &build, &json!({})).unwrap_err();
            assert!(error.message.contains(named), "{error}");
        }
    }
}
