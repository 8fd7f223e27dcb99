//! `ctl volume prune`.

use std::io::{BufRead, IsTerminal};
use std::process::ExitCode;

use proto::v1::volumes_client::VolumesClient;
use proto::v1::{ListVolumesRequest, PruneVolumesRequest, RemoveVolumeRequest, Volume};
use tonic::Code;

use crate::cmd::container::filter::{self, Filter, has_label};
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Remove unused anonymous volumes
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Remove all unused volumes, including named ones
    #[arg(long, short = 'a')]
    all: bool,
    /// Do not prompt for confirmation
    #[arg(long, short = 'f')]
    force: bool,
    /// Delete the data at once, instead of keeping it in the trash for a day
    #[arg(long)]
    now: bool,
    /// Filter by label (label=KEY[=VALUE]) or by missing label (label!=...)
    #[arg(long, value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
}

/// Which unused volumes a prune removes.
#[derive(Debug, Default)]
pub(in crate::cmd) struct Selection {
    /// Named volumes too, not only anonymous ones.
    all: bool,
    labels: Vec<String>,
    without_labels: Vec<String>,
    /// They skip the trash.
    now: bool,
}

impl Selection {
    /// Reads the filters that Docker has for volumes: `label`, `label!` and `all`.
    ///
    /// # Errors
    /// For any other filter.
    pub(in crate::cmd) fn new(all: bool, filters: &[Filter]) -> Result<Self, CommandError> {
        let mut selection = Self { all, ..Self::default() };
        let has_one_all = filters.iter().filter(|filter| filter.key == "all").count() == 1 && !all;
        for Filter { key, value } in filters {
            match (key.as_str(), value.as_str()) {
                ("label", _) => selection.labels.push(value.clone()),
                ("label!", _) => selection.without_labels.push(value.clone()),
                ("all", "true" | "1") => selection.all = true,
                ("all", "false" | "0") if has_one_all => {}
                _ => {
                    let text = format!("volumes cannot be pruned by {key}={value}; expected label or label!");
                    return Err(super::usage(text));
                }
            }
        }
        Ok(selection)
    }

    fn has_labels(&self) -> bool {
        !self.labels.is_empty() || !self.without_labels.is_empty()
    }

    fn contains(&self, volume: &Volume) -> bool {
        super::is_dangling(volume)
            && (self.all || volume.anonymous)
            && self.labels.iter().all(|label| has_label(&volume.labels, label))
            && !self.without_labels.iter().any(|label| has_label(&volume.labels, label))
    }

    /// Removes the selected volumes, and passes the name of each to `removed`.
    ///
    /// # Errors
    /// When the agent refuses; the volumes removed before that are gone.
    pub(in crate::cmd) async fn remove(
        &self,
        mut client: VolumesClient,
        mut removed: impl FnMut(String),
    ) -> Result<(), CommandError> {
        if !self.has_labels() {
            let pruned = client.prune_volumes(PruneVolumesRequest { all: self.all, now: self.now }).await?;
            pruned.into_inner().names.into_iter().for_each(removed);
            return Ok(());
        }
        // The agent's prune has no filters, so the volumes are removed one by one.
        let volumes = client.list_volumes(ListVolumesRequest {}).await?.into_inner().volumes;
        for volume in volumes.into_iter().filter(|volume| self.contains(volume)) {
            match client.remove_volume(RemoveVolumeRequest { name: volume.name.clone(), now: self.now }).await
            {
                Ok(_) => removed(volume.name),
                // Since it was listed, it was removed or a container began to use it.
                Err(status) if matches!(status.code(), Code::NotFound | Code::FailedPrecondition) => {}
                Err(status) => return Err(status.into()),
            }
        }
        Ok(())
    }
}

/// Removes them and prints their names.
///
/// # Errors
/// When nobody can be asked and `--force` is not given, or the agent refuses.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let selection = Selection { now: args.now, ..Selection::new(args.all, &args.filter)? };
    if !args.force && !confirmed(&selection)? {
        return Ok(ExitCode::SUCCESS);
    }
    let mut count = 0_usize;
    let removed = |name: String| {
        output::line(&name);
        count += 1;
    };
    selection.remove(super::volumes(global).await?, removed).await?;
    output::note(&match count {
        0 => "no volume was removed".to_owned(),
        1 => "1 volume was removed".to_owned(),
        many => format!("{many} volumes were removed"),
    });
    Ok(ExitCode::SUCCESS)
}

fn confirmed(selection: &Selection) -> Result<bool, CommandError> {
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        return Err(super::usage(
            "cannot ask for confirmation to remove volumes: standard input is not a terminal",
        )
        .hint("use --force to remove them without confirmation"));
    }
    let which = if selection.all { "all volumes" } else { "all anonymous volumes" };
    let filtered = if selection.has_labels() { " and that match the filters" } else { "" };
    output::note(&format!(
        "this removes {which} that no container or service uses{filtered}, including their data. Continue? [y/N]"
    ));
    let mut answer = String::new();
    let read = stdin.lock().read_line(&mut answer);
    Ok(read.is_ok() && matches!(answer.trim(), "y" | "Y" | "yes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(all: bool, filters: &str) -> Result<Selection, CommandError> {
        let filters: Vec<_> = filters.split_whitespace().map(|text| filter::parse(text).unwrap()).collect();
        Selection::new(all, &filters)
    }

    #[test]
    fn a_volume_is_selected_if_it_is_unused_and_matches_every_filter() {
        let named = Volume { labels: [("tier".to_owned(), "db".to_owned())].into(), ..Volume::default() };
        for (all, filters, expected) in [
            (true, "", true),
            (false, "label=tier", false),
            (false, "all=true label=tier=db", true),
            (true, "label=tier=web", false),
            (true, "label=tier label=zone", false),
            (true, "label!=tier=web", true),
            (true, "label!=zone label!=tier", false),
        ] {
            assert_eq!(select(all, filters).unwrap().contains(&named), expected, "{all} {filters}");
        }
        let selection = select(false, "label=tier").unwrap();
        let anonymous = Volume { anonymous: true, ..named };
        assert!(selection.contains(&anonymous));
        assert!(!selection.contains(&Volume { containers: vec!["web".into()], ..anonymous }));
    }

    #[test]
    fn a_filter_that_cannot_be_honoured_is_refused() {
        for filters in ["until=1h", "name=a", "all=maybe", "all=false all=true"] {
            assert!(select(false, filters).is_err(), "{filters}");
        }
        assert!(select(true, "all=false").is_err());
    }
}
