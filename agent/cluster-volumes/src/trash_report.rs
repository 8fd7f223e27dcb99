//! Tells the controllers what this node's trash holds, and what the node has done to the data of volumes.

use std::time::Duration;

use agent_engine::volume::{Act, ActKind, COPIED_AT_LABEL, is_set_aside};
use proto::v1::data_act::Kind;
use proto::v1::volume_reports_client::VolumeReportsClient;
use proto::v1::{DataAct, ReportTrashRequest, TrashEntry};

use super::{ClusterVolumes, Fault, controllers, trash};

/// A prune removes many volumes, which are reported together.
const PAUSE: Duration = Duration::from_millis(500);
const MAX_REPORTED: usize = 1000;

impl ClusterVolumes {
    /// Reports each change, and everything at the start of a session.
    pub(super) async fn report_trash(&self) {
        let mut sessions = self.0.knows_disks.subscribe();
        let mut changes = self.store().changes();
        let mut reported = None;

        loop {
            let contents = self.trash_contents();
            let acts = self.store().unreported_acts();
            let is_news = reported.as_ref() != Some(&contents) || !acts.is_empty();

            if *sessions.borrow() && is_news {
                if self.send_report(contents.clone(), &acts).await.is_ok() {
                    reported = Some(contents);
                } else {
                    reported = None;
                    changes.mark_changed();
                }
            }

            tokio::time::sleep(PAUSE).await;
            tokio::select! {
                _ = sessions.changed() => reported = None,
                _ = changes.changed() => {}
            }
        }
    }

    /// Reports the trash before the controllers hear that a volume is gone. The plan of a deploy that follows at once can
    /// then warn that the volume starts empty. After a failure, the regular report follows.
    pub(super) async fn report_trash_now(&self, volume: &str) {
        let is_in_trash = self.store().trash_entries().iter().any(|entry| entry.name == volume);
        if is_in_trash && *self.0.knows_disks.borrow() {
            let _ = self.send_report(self.trash_contents(), &[]).await;
        }
    }

    /// Without what changes as time passes, which the controllers do not keep.
    fn trash_contents(&self) -> ReportTrashRequest {
        let mut entries = Vec::new();
        for entry in self.store().trash_entries().iter().rev() {
            if entry.stored.mark.is_some_and(|mark| mark.id != 0) && entries.len() < MAX_REPORTED {
                entries.push(TrashEntry { expires_at_ms: 0, used_bytes: None, ..trash::to_wire(entry, 0) });
            }
        }

        let mut contents = ReportTrashRequest { entries, ..ReportTrashRequest::default() };
        for volume in self.store().list().into_iter().filter(|it| is_set_aside(&it.name)).take(MAX_REPORTED) {
            if let Some(Ok(ms)) = volume.labels.get(COPIED_AT_LABEL).map(|text| text.parse()) {
                contents.copied_at_ms.insert(volume.name.clone(), ms);
            }
            contents.set_aside.push(volume.name);
        }
        contents
    }

    async fn send_report(&self, contents: ReportTrashRequest, acts: &[Act]) -> Result<(), Fault> {
        let request = ReportTrashRequest { acts: acts.iter().map(to_wire).collect(), ..contents };
        let call = async move |mut client: VolumeReportsClient| client.report_trash(request).await;
        let answer = self.call(controllers::TIMEOUT, call).await?;

        if !answer.has_recorded_acts {
            for act in acts.iter().filter(|act| act.kind == ActKind::Evicted) {
                trash::warn_of_eviction(&act.volume);
            }
        }
        self.store().confirm_acts(acts).await;
        Ok(())
    }
}

fn to_wire(act: &Act) -> DataAct {
    let kind = match act.kind {
        ActKind::Deleted => Kind::Deleted,
        ActKind::Trashed => Kind::Trashed,
        ActKind::Evicted => Kind::Evicted,
        ActKind::Frozen => Kind::Frozen,
    };
    DataAct {
        id: act.id,
        kind: kind.into(),
        volume: act.volume.clone(),
        stack: act.stack.clone(),
        what: act.what.clone(),
        cause: act.cause.clone(),
        undo: act.undo.clone(),
    }
}
