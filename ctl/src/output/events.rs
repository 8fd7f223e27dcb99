//! Shows the events of the client library on standard error.

use ctl_client::{Event, StoredCopy};
use proto::v1::TransferPhase;

use super::build::{self, Style};
use super::transfer::Transfers;
use super::{note, rows};

/// The displays that are on the screen.
#[derive(Debug)]
pub struct Renderer {
    style: Style,
    build: Option<build::Display>,
    upload: Option<Transfers>,
}

impl Renderer {
    /// `style` is that of builds; [`Style::Quiet`] also hides the progress of uploads.
    pub fn new(style: Style) -> Self {
        Self { style, build: None, upload: None }
    }

    /// Shows one event.
    pub fn show(&mut self, event: Event<'_>) {
        match event {
            Event::Building { .. } | Event::UploadStarted { .. } | Event::ImageStored { .. }
                if self.style == Style::Quiet => {}
            Event::Warning(text) => super::warnings(&[text.to_owned()]),
            Event::Building { image, node: None } => note(&format!("building {image}")),
            Event::Building { image, node: Some(node) } => note(&format!("building {image} on node {node}")),
            Event::BuildNodeChosen(node) => note(&format!("building on node {node}")),
            Event::BuildStatus(status) => {
                self.build.get_or_insert_with(|| build::Display::new(self.style)).update(status);
            }
            Event::BuildEnded { failed } => {
                self.build.take().into_iter().for_each(|display| display.finish(failed));
            }
            Event::UploadStarted { node, missing, total } => {
                let title = format!("sending {missing} of {total} blobs to node {node}");
                self.upload = Some(Transfers::start("sending", &title));
            }
            Event::UploadProgress { digest, sent, size } => {
                if let Some(upload) = &mut self.upload {
                    upload.layer(digest, TransferPhase::Moving, sent, size, "");
                }
            }
            Event::UploadEnded => self.upload.take().into_iter().for_each(Transfers::finish),
            Event::ImageStored { image, copy } => {
                note(&format!("{image}: stored on node {} ({})", copy.node, origin(copy)));
            }
            Event::Watching(services) => {
                note(&format!("watching {}; press Ctrl-C to stop", services.join(", ")));
            }
            Event::Rebuilding(service) => note(&format!("{service}: rebuilding")),
            Event::ReplacingTasks(service) => note(&format!("{service}: replacing its tasks")),
            Event::Synced { task, target, copied, deleted } => {
                note(&format!("{task}: {copied} copied, {deleted} deleted in {}", target.display()));
            }
            Event::ExecOutput(data) => drop(super::bytes(data, true)),
        }
    }
}

/// Where the bytes of a copy came from.
fn origin(copy: &StoredCopy) -> String {
    let sent = format!("{} sent", rows::bytes(copy.sent_bytes));
    let fetched = format!("{} from other nodes", rows::bytes(copy.peer_bytes));
    match (copy.sent_bytes, copy.peer_bytes) {
        (0, 0) => "nothing to send".to_owned(),
        (_, 0) => sent,
        (0, _) => fetched,
        _ => format!("{sent}, {fetched}"),
    }
}
