//! What of a container's output is kept: Docker's log drivers and their options, turned into what the keeper does.
//! Pure. Options that are taken mean what they mean in Docker; the others are refused with the reason.

use std::collections::BTreeMap;

use agent_runtime::container::{LogDriver, LogPolicy};
use agent_runtime::log::Layout;
use container_spec::notation;
use regex::Regex;
use serde::{Deserialize, Serialize};

use super::ContainerConfig;
use super::collector::{Collector, Plan, Source};
use super::record::Record;
use crate::EngineError;

/// A rotated file is renamed with each rotation, so there is a limit to their number.
const MAX_FILES: u32 = 1_000;
/// A file of less would be rotated with nearly each line, in bytes.
const MIN_BYTES: u64 = 1_000;
/// Labels, variables and tag together, in bytes: they stand in each record.
const MAX_ATTRIBUTES: usize = 16 * 1024;

/// The buffer of a log that never holds its program up, in bytes, when none is asked for.
const BUFFER: u64 = 1 << 20;
/// The keeper holds it in memory while the log cannot be written.
const MAX_BUFFER_BYTES: u64 = 256 << 20;

const COMMON: &str =
    "max-size, max-file, compress, mode, max-buffer-size, labels, labels-regex, env, env-regex, tag";

/// What is asked for of a container's log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Logging {
    /// In which form it is kept.
    pub driver: LogDriver,
    /// Where it goes besides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub collector: Option<Collector>,
    /// Docker's options, by name.
    pub options: BTreeMap<String, String>,
}

impl Logging {
    /// Of a driver's name, where none is the default, and its options.
    pub fn new(driver: &str, options: BTreeMap<String, String>) -> Result<Logging, EngineError> {
        let collector = Collector::named(driver);
        let driver = match driver {
            "" | "local" => LogDriver::Local,
            "json-file" => LogDriver::JsonFile,
            "none" => LogDriver::None,
            _ if collector.is_some() => LogDriver::Local,
            _ => {
                let collectors = Collector::ALL.map(Collector::name).join(", ");
                let rule =
                    format!("{driver:?} is unknown; choose one of local, json-file, none, {collectors}");
                return Err(EngineError::invalid("log driver", rule));
            }
        };
        Ok(Logging { driver, collector, options })
    }

    /// Docker's name of the driver.
    #[must_use]
    pub fn name(&self) -> String {
        self.collector.map_or_else(|| self.driver.to_string(), |collector| collector.name().to_owned())
    }

    fn sizes(&self) -> Result<LogPolicy, EngineError> {
        let mut policy = LogPolicy { driver: self.driver, ..LogPolicy::default() };
        if let (LogDriver::None, Some(option)) = (self.driver, self.options.keys().next()) {
            return refuse(option, "the driver none keeps nothing, so it has no options");
        }
        if let Some(Err((option, why))) = self.collector.map(|collector| collector.plan(&self.options)) {
            return refuse(option, why);
        }
        let further = self.collector.map(Collector::options).unwrap_or_default();
        for (option, value) in &self.options {
            match option.as_str() {
                option if further.contains(&option) => {}
                "max-size" => policy.max_bytes = size(value)?,
                "max-file" => policy.max_files = files(value)?,
                "mode" => policy.buffer = self.buffer(value)?,
                "compress" => policy.compress = compress(value)?,
                "max-buffer-size" if self.options.get("mode").is_none_or(|mode| mode != NON_BLOCKING) => {
                    return refuse(option, format!("only a log with mode={NON_BLOCKING} has a buffer"));
                }
                "max-buffer-size" => {}
                "labels" | "labels-regex" | "env" | "env-regex" | "tag" => {}
                _ => {
                    let all = [&[COMMON], further].concat().join(", ");
                    return refuse(option, format!("unknown option; valid options are {all}"));
                }
            }
        }
        if policy.compress && policy.max_files < 2 {
            return refuse("compress", "with max-file=1 no file is ever rotated; give it 2 or more");
        }
        Ok(policy)
    }

    /// How much waits in memory when the program must not; `None` when it waits too.
    fn buffer(&self, mode: &str) -> Result<Option<u64>, EngineError> {
        match (mode, self.options.get("max-buffer-size")) {
            ("blocking", _) => Ok(None),
            (NON_BLOCKING, None) => Ok(Some(BUFFER)),
            (NON_BLOCKING, Some(text)) => buffer_size(text).map(Some),
            _ => refuse("mode", format!("{mode:?} is not a valid mode; use blocking or {NON_BLOCKING}")),
        }
    }
}

/// Docker's name for a log that its program never waits for.
const NON_BLOCKING: &str = "non-blocking";

/// The layout of a log whose old files are to be compressed, and how many files it has at most.
pub(crate) fn compressed(config: &ContainerConfig) -> Option<(Layout, u32)> {
    let policy = config.log.as_ref()?.sizes().ok().filter(|policy| policy.compress)?;
    Some((Layout::of(policy.driver)?, policy.max_files))
}

/// Labels and variables that are to stand in each record.
fn chosen(record: &Record, logging: &Logging) -> Result<BTreeMap<String, String>, EngineError> {
    let mut attributes = BTreeMap::new();
    let labels = record.config.labels.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    select(&mut attributes, logging, ["labels", "labels-regex"], labels)?;
    let variables = record.env.iter().filter_map(|entry| entry.split_once('='));
    select(&mut attributes, logging, ["env", "env-regex"], variables)?;
    Ok(attributes)
}

/// Where a container's lines go besides, and with what.
pub(crate) fn collection(record: &Record) -> Result<Option<(Plan, Source)>, EngineError> {
    let logging = record.config.log.clone().unwrap_or_default();
    let Some(collector) = logging.collector else { return Ok(None) };
    let plan = collector.plan(&logging.options).or_else(|(option, why)| refuse(option, why))?;
    let template = logging.options.get("tag").map_or("", String::as_str);
    let source = Source {
        host: nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned(),
        id: record.id.clone(),
        name: record.name.clone(),
        image: record.config.image.clone(),
        image_id: record.image_digest.clone(),
        command: record.command.join(" "),
        created_ms: record.created_at_ms,
        tag: tag(if template.is_empty() { "{{.ID}}" } else { template }, record)?,
        extra: chosen(record, &logging)?,
    };
    if let Plan::Hosted(target) = &plan {
        target.check(&source).or_else(|(option, why)| refuse(option, why))?;
    }
    Ok(Some((plan, source)))
}

/// What the keeper is told to do.
pub(crate) fn policy(record: &Record) -> Result<LogPolicy, EngineError> {
    let logging = record.config.log.clone().unwrap_or_default();
    let mut policy = logging.sizes()?;
    collection(record)?;
    let mut attributes = chosen(record, &logging)?;
    if let Some(template) = logging.options.get("tag").filter(|template| !template.is_empty()) {
        attributes.insert("tag".to_owned(), tag(template, record)?);
    }
    let size: usize = attributes.iter().map(|(key, value)| key.len() + value.len()).sum();
    if size > MAX_ATTRIBUTES {
        let rule = format!(
            "the labels and variables to add to each log record have {size} bytes; the limit is {MAX_ATTRIBUTES}"
        );
        return Err(EngineError::invalid("log options", rule));
    }
    policy.attributes = attributes;
    Ok(policy)
}

/// The layout of a container's log; `None` when it keeps none.
pub(crate) fn layout(config: &ContainerConfig) -> Option<Layout> {
    Layout::of(config.log.as_ref().map(|log| log.driver).unwrap_or_default())
}

fn refuse<T>(option: &str, why: impl std::fmt::Display) -> Result<T, EngineError> {
    Err(EngineError::invalid("log option", format!("{option}: {why}")))
}

/// Those that are named in the list, or fit the expression.
fn select<'a>(
    chosen: &mut BTreeMap<String, String>,
    logging: &Logging,
    [list, expression]: [&str; 2],
    all: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<(), EngineError> {
    let names: Vec<&str> =
        logging.options.get(list).map(|list| list.split(',').collect()).unwrap_or_default();
    let fits = match logging.options.get(expression).filter(|text| !text.is_empty()) {
        Some(text) => Some(Regex::new(text).or_else(|error| refuse(expression, error))?),
        None => None,
    };
    for (key, value) in all {
        if names.contains(&key) || fits.as_ref().is_some_and(|fits| fits.is_match(key)) {
            chosen.insert(key.to_owned(), value.to_owned());
        }
    }
    Ok(())
}

/// The size of a file; its units are of thousands, as in Docker.
fn size(text: &str) -> Result<u64, EngineError> {
    match notation::decimal_size(text.trim()).ok() {
        Some(bytes) if bytes >= MIN_BYTES => Ok(bytes),
        Some(bytes) => {
            refuse("max-size", format!("{bytes} bytes are too few, at least {MIN_BYTES} are needed"))
        }
        None => refuse("max-size", format!("{text:?} is not a size; for example, 10m is ten million bytes")),
    }
}

fn files(text: &str) -> Result<u32, EngineError> {
    match text.parse() {
        Ok(files) if (1..=MAX_FILES).contains(&files) => Ok(files),
        _ => refuse("max-file", format!("{text:?} is not a number of files from 1 to {MAX_FILES}")),
    }
}

/// Unlike that of a file, its units are of 1024 in Docker.
fn buffer_size(text: &str) -> Result<u64, EngineError> {
    let bytes = notation::size(text.trim()).ok();
    match bytes.filter(|bytes| (1..=MAX_BUFFER_BYTES).contains(bytes)) {
        Some(bytes) => Ok(bytes),
        None => refuse(
            "max-buffer-size",
            format!("{text:?} is not a size up to {} MiB; write for example 4m", MAX_BUFFER_BYTES >> 20),
        ),
    }
}

fn compress(text: &str) -> Result<bool, EngineError> {
    match text {
        "false" | "0" | "f" | "F" | "FALSE" | "False" => Ok(false),
        "true" | "1" | "t" | "T" | "TRUE" | "True" => Ok(true),
        _ => refuse("compress", format!("{text:?} is neither true nor false")),
    }
}

/// Docker's template of a tag.
fn tag(template: &str, record: &Record) -> Result<String, EngineError> {
    let digest = record.image_digest.split_once(':').map_or(record.image_digest.as_str(), |(_, hex)| hex);
    let mut text = String::new();
    let mut rest = template;
    while let Some((before, behind)) = rest.split_once("{{") {
        let Some((name, behind)) = behind.split_once("}}") else {
            return refuse("tag", format!("{template:?} has a {{{{ without }}}}"));
        };
        text.push_str(before);
        let value = match name.trim() {
            ".ID" => record.short_id(),
            ".FullID" => record.id.clone(),
            ".Name" => record.name.clone(),
            ".ImageID" => digest.chars().take(12).collect(),
            ".ImageFullID" => record.image_digest.clone(),
            ".ImageName" => record.config.image.clone(),
            ".Command" => record.command.join(" "),
            ".DaemonName" => "roadstead".to_owned(),
            other => {
                let why = format!(
                    "{other:?} is not known; valid fields are .ID, .FullID, .Name, .ImageID, .ImageFullID, .ImageName, .Command and .DaemonName"
                );
                return refuse("tag", why);
            }
        };
        text.push_str(&value);
        rest = behind;
    }
    text.push_str(rest);
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logging(driver: &str, options: &[(&str, &str)]) -> Result<LogPolicy, String> {
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let logging = Logging::new(driver, options.collect()).map_err(|error| error.to_string())?;
        logging.sizes().map_err(|error| error.to_string())
    }

    #[test]
    fn sizes_are_dockers_and_the_default_is_rotated() {
        let default = logging("", &[]).unwrap();
        assert_eq!((default.driver, default.max_bytes, default.max_files), (LogDriver::Local, 10 << 20, 3));
        let given =
            logging("json-file", &[("max-size", "10m"), ("max-file", "5"), ("mode", "blocking")]).unwrap();
        assert_eq!((given.driver, given.max_bytes, given.max_files), (LogDriver::JsonFile, 10_000_000, 5));
        assert_eq!(logging("local", &[("max-size", "4KiB")]).unwrap().max_bytes, 4096);
        for bad in ["", "m", "10x", "-1", "0", "999", "1,5m", "99999999999g"] {
            assert!(logging("local", &[("max-size", bad)]).unwrap_err().contains("max-size"), "{bad}");
        }
        for bad in ["0", "-1", "1001", "many"] {
            assert!(logging("local", &[("max-file", bad)]).unwrap_err().contains("max-file"), "{bad}");
        }
    }

    #[test]
    fn what_is_not_taken_says_why() {
        for (driver, option, reason) in [
            ("awslogs", ("", ""), "awslogs-group"),
            ("gelf", ("", ""), "gelf-address"),
            ("syslog", ("gelf-address", "udp://a"), "syslog-address"),
            ("jsonfile", ("", ""), "local, json-file, none"),
            ("none", ("max-size", "1m"), "keeps nothing"),
            ("local", ("compress", "maybe"), "neither true nor false"),
            ("local", ("mode", "fast"), "blocking or non-blocking"),
            ("json-file", ("max-buffer-size", "1m"), "mode=non-blocking"),
            ("json-file", ("syslog-address", "x"), "unknown option"),
        ] {
            let options = if option.0.is_empty() { Vec::new() } else { vec![option] };
            let refused = logging(driver, &options).unwrap_err();
            assert!(refused.contains(reason), "{driver} {option:?}: {refused}");
        }
        assert!(logging("none", &[]).is_ok() && logging("json-file", &[("compress", "false")]).is_ok());
        assert!(logging("local", &[("compress", "true")]).unwrap().compress);
        let alone = logging("json-file", &[("compress", "true"), ("max-file", "1")]).unwrap_err();
        assert!(alone.contains("max-file=1"), "{alone}");
    }

    #[test]
    fn a_log_that_is_not_waited_for_has_a_buffer() {
        let buffer = |options: &[(&str, &str)]| logging("local", options).map(|policy| policy.buffer);
        assert_eq!(buffer(&[]), Ok(None));
        assert_eq!(buffer(&[("mode", "non-blocking")]), Ok(Some(1 << 20)));
        assert_eq!(buffer(&[("mode", "non-blocking"), ("max-buffer-size", "4m")]), Ok(Some(4 << 20)));
        for bad in ["", "0", "much", "1g"] {
            let refused = buffer(&[("mode", "non-blocking"), ("max-buffer-size", bad)]).unwrap_err();
            assert!(refused.contains("max-buffer-size"), "{refused}");
        }
        let blocking = buffer(&[("mode", "blocking"), ("max-buffer-size", "4m")]).unwrap_err();
        assert!(blocking.contains("mode=non-blocking"), "{blocking}");
    }

    #[test]
    fn labels_and_variables_are_chosen_by_name_or_expression() {
        let mut chosen = BTreeMap::new();
        let options = [("labels".to_owned(), "a,c".to_owned()), ("labels-regex".to_owned(), "^x".to_owned())];
        let logging = Logging { options: options.into(), ..Logging::default() };
        let all = [("a", "1"), ("b", "2"), ("x1", "3"), ("ax", "4")];
        select(&mut chosen, &logging, ["labels", "labels-regex"], all.into_iter()).unwrap();
        assert_eq!(chosen.keys().collect::<Vec<_>>(), ["a", "x1"]);
        let bad =
            Logging { options: [("env-regex".to_owned(), "(".to_owned())].into(), ..Logging::default() };
        assert!(select(&mut chosen, &bad, ["env", "env-regex"], all.into_iter()).is_err());
    }

    #[test]
    fn containers_made_before_there_were_drivers_have_the_default() {
        let config: ContainerConfig = serde_json::from_str(r#"{"image":"a","log":null}"#).unwrap();
        assert_eq!(layout(&config), Some(Layout::Compact));
        let config: ContainerConfig =
            serde_json::from_str(r#"{"image":"a","log":{"max_bytes":1,"max_files":2}}"#).unwrap();
        assert_eq!(config.log, Some(Logging::default()));
    }
}
