//! The flags of lists of the cluster's objects: which of them are shown, and how.

use std::collections::HashMap;
use std::process::ExitCode;

use proto::v1::{KeptFile, Node, Service};

use super::container::filter::{self, Filter};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::{FileRow, NodeRow, ServiceRow};
use crate::output::shape::{self, Named, Shape};
use crate::output::{self, Format};

/// What is asked of a list.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Listing {
    /// Filter by name=SUBSTRING, id=PREFIX or label=KEY[=VALUE]
    #[arg(long, short = 'f', value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
    /// Print only IDs, untruncated
    #[arg(long, short = 'q')]
    quiet: bool,
    /// Output format: table, json, a Go template with Docker's field names such as '{{.Name}}', or table
    /// TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
}

/// What filters look at.
pub(super) struct Known<'a> {
    id: &'a str,
    name: &'a str,
    labels: Option<&'a HashMap<String, String>>,
}

/// An object that is listed.
pub(super) trait Listed {
    /// What is shown of it.
    type Row: Named;
    fn known(&self) -> Known<'_>;
    fn row(&self) -> Self::Row;
}

impl Listing {
    /// Prints those that are asked for.
    pub(super) fn print<T: Listed>(
        &self,
        global: &Global,
        mut objects: Vec<T>,
    ) -> Result<ExitCode, CommandError> {
        for filter in &self.filter {
            let known = ["name", "id", "label"];
            if !known.contains(&filter.key.as_str()) {
                let why = format!("unknown filter {:?}; expected {}", filter.key, known.join(", "));
                return Err(CommandError::new(Kind::Usage, why));
            }
            objects.retain(|object| matches(&object.known(), filter));
        }
        if self.quiet {
            objects.iter().for_each(|object| output::line(object.known().id));
        } else {
            print(self.format.as_ref(), global.output, &objects.iter().map(T::row).collect::<Vec<_>>())?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Prints rows as `--format` says, else as `--output`.
pub(super) fn print<R: Named>(
    format: Option<&Shape>,
    otherwise: Format,
    rows: &[R],
) -> Result<(), CommandError> {
    shape::print(format.unwrap_or(&Shape::Plain(otherwise)), rows)
}

fn matches(known: &Known<'_>, filter: &Filter) -> bool {
    match filter.key.as_str() {
        "name" => known.name.contains(&filter.value),
        "id" => known.id.starts_with(&filter.value),
        _ => known.labels.is_some_and(|labels| filter::has_label(labels, &filter.value)),
    }
}

impl Listed for Service {
    type Row = ServiceRow;
    fn known(&self) -> Known<'_> {
        let spec = self.spec.as_ref();
        Known {
            id: &self.id,
            name: spec.map_or("", |spec| &spec.name),
            labels: spec.map(|spec| &spec.labels),
        }
    }
    fn row(&self) -> ServiceRow {
        self.into()
    }
}

impl Listed for Node {
    type Row = NodeRow;
    fn known(&self) -> Known<'_> {
        Known { id: &self.id, name: &self.name, labels: Some(&self.labels) }
    }
    fn row(&self) -> NodeRow {
        self.into()
    }
}

impl Listed for KeptFile {
    type Row = FileRow;
    fn known(&self) -> Known<'_> {
        Known { id: &self.id, name: &self.name, labels: Some(&self.labels) }
    }
    fn row(&self) -> FileRow {
        self.clone().into()
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::ServiceSpec;

    use super::*;

    #[test]
    fn filters_choose_services() {
        let labels = [("tier".to_owned(), "front".to_owned())].into();
        let spec = Some(ServiceSpec { name: "web".into(), labels, ..Default::default() });
        let service = Service { id: "abc".into(), spec, ..Default::default() };
        let is = |text: &str| matches(&service.known(), &filter::parse(text).unwrap());
        assert!(["name=we", "id=ab", "label=tier", "label=tier=front"].into_iter().all(is));
        assert!(!["name=db", "id=b", "label=part", "label=tier=back"].into_iter().any(is));
    }
}
