//! The history as clients read it: records as events, and their attachments through the service `Content`.

use std::collections::HashSet;

use agent_engine::content::Digest;
use buildkit::Replies;
use buildkit::content::content_server::Content;
use buildkit::content::{
    Blob, InfoRequest, InfoResponse, ReadRequest, ReadResponse, WriteRequest, WriteResponse,
};
use buildkit::control::{
    BuildHistoryEvent, BuildHistoryEventType as Type, BuildHistoryRecord, BuildHistoryRequest,
};
use futures::{StreamExt as _, stream};
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status, Streaming};

use crate::builder::Builder;

/// The records there are, the latest first, and unless `early_exit` those of builds as they start and end.
/// Clients apply their filters themselves to a builder that does not announce any.
pub(super) fn listen(builder: &Builder, request: BuildHistoryRequest) -> Replies<BuildHistoryEvent> {
    let shared = std::sync::Arc::clone(&builder.0);
    let mut sent = HashSet::new();
    let changes =
        WatchStream::new(shared.jobs.subscribe()).take(if request.early_exit { 1 } else { usize::MAX });
    let events = changes.flat_map(move |jobs| {
        let key = |record: &BuildHistoryRecord| (record.r#ref.clone(), record.completed_at.is_some());
        let finished = shared.history.all().map(|entry| entry.record);
        let finished =
            finished.filter(|record| !request.active_only || sent.contains(&(record.r#ref.clone(), false)));
        let mut all: Vec<_> = jobs.into_values().filter_map(|job| job.record).chain(finished).collect();
        let before = std::mem::replace(&mut sent, all.iter().map(key).collect());
        all.retain(|record| {
            !before.contains(&key(record)) && (request.r#ref.is_empty() || record.r#ref == request.r#ref)
        });
        all.sort_by_key(|record| std::cmp::Reverse(record.created_at.map(|time| (time.seconds, time.nanos))));
        stream::iter(all).map(|record| {
            let kind = if record.completed_at.is_some() { Type::Complete } else { Type::Started };
            Ok(BuildHistoryEvent { r#type: kind.into(), record: Some(record) })
        })
    });
    events.boxed()
}

fn attachment(builder: &Builder, digest: &str) -> Result<Vec<u8>, Status> {
    let found = builder
        .0
        .history
        .all()
        .map(|entry| entry.provenance)
        .find(|blob| Digest::of(blob).to_string() == digest);
    found.ok_or_else(|| Status::not_found("no build record has this attachment"))
}

#[tonic::async_trait]
impl Content for Builder {
    async fn info(&self, request: Request<InfoRequest>) -> Result<Response<InfoResponse>, Status> {
        let InfoRequest { digest } = request.into_inner();
        Ok(InfoResponse { info: Some(Blob { size: attachment(self, &digest)?.len() as u64, digest }) }.into())
    }

    type ReadStream = Replies<ReadResponse>;

    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let ReadRequest { digest, offset, size } = request.into_inner();
        let [skipped, taken] = [offset, if size == 0 { u64::MAX } else { size }]
            .map(|count| usize::try_from(count).unwrap_or(usize::MAX));
        let data = attachment(self, &digest)?.into_iter().skip(skipped).take(taken).collect();
        Ok(stream::iter([Ok(ReadResponse { offset, data })]).boxed().into())
    }

    type WriteStream = Replies<WriteResponse>;

    async fn write(
        &self,
        _: Request<Streaming<WriteRequest>>,
    ) -> Result<Response<Self::WriteStream>, Status> {
        Err(Status::permission_denied("build records are read-only"))
    }
}
