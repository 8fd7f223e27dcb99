//! The Secrets service. Values are encrypted before they are proposed and decrypted only for a node whose task needs
//! them, or for who asks for a config.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller_api::error::ApiError;
use controller_api::{access, convert, find};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::file_value::{self, version};
use controller_consensus::store::ProposeError;
use controller_core::{Command, File, FileKind, FileVersion, Refusal, SpecError, UpdateState};
use controller_volumes::api::reach;
use proto::v1::secrets_server::Secrets;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::Context;

/// How often a change that names no version is made anew because somebody else was faster.
const ATTEMPTS: usize = 5;

#[tonic::async_trait]
impl Secrets for Context {
    async fn create_file(&self, request: Request<v1::CreateFileRequest>) -> Reply<v1::CreateFileResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(create(self, &caller, request.into_inner()).await?))
    }

    async fn update_file(&self, request: Request<v1::UpdateFileRequest>) -> Reply<v1::UpdateFileResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(update(self, &caller, &request.into_inner()).await?))
    }

    async fn remove_file(&self, request: Request<v1::RemoveFileRequest>) -> Reply<v1::RemoveFileResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let kind = convert::file_kind("kind", request.kind).map_err(ApiError::from)?;
        let id = find::file(&self.store.state(), kind, &request.name)?.id;
        let removed = self.store.propose_as(&caller, Command::RemoveFile { id }).await;
        removed.map_err(ApiError::from)?;
        Ok(Response::new(v1::RemoveFileResponse {}))
    }

    async fn get_file(&self, request: Request<v1::GetFileRequest>) -> Reply<v1::GetFileResponse> {
        Ok(Response::new(get(self, &request.into_inner())?))
    }

    async fn list_files(&self, request: Request<v1::ListFilesRequest>) -> Reply<v1::ListFilesResponse> {
        let kind = convert::file_kind("kind", request.into_inner().kind).map_err(ApiError::from)?;
        let state = self.store.state();
        let files = state.files().filter(|file| file.kind == kind);
        let mut files: Vec<_> = files.map(|file| convert::file(&state, file)).collect();
        files.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Response::new(v1::ListFilesResponse { files }))
    }
}

async fn create(
    context: &Context,
    caller: &Caller,
    request: v1::CreateFileRequest,
) -> Result<v1::CreateFileResponse, ApiError> {
    let id = context.ids.file();
    let at = clock();
    let kind = convert::file_kind("kind", request.kind)?;
    let missing = || SpecError { field: "value".to_owned(), rule: "must be given".to_owned() };
    let value = request.value.ok_or_else(missing)?;
    let first = version(&context.ca, kind, &id, 1, &value.data, request.is_template)?;
    let file = File {
        id,
        version: 0,
        kind,
        name: request.name,
        labels: request.labels.into_iter().collect(),
        versions: BTreeMap::from([(1, Arc::new(first))]),
        created_at: at,
        updated_at: at,
    };
    context.store.propose_as(caller, Command::CreateFile { file: Box::new(file) }).await?;
    let state = context.store.state();
    let file = find::file(&state, kind, id.as_str())?;
    Ok(v1::CreateFileResponse { file: Some(convert::file(&state, file)) })
}

/// A version that is an archive of a stack, whose archives have a limit together.
pub(super) fn archive_version(
    context: &Context,
    id: &controller_core::FileId,
    number: u64,
    value: &[u8],
) -> Result<FileVersion, ApiError> {
    let size = u32::try_from(value.len()).unwrap_or(u32::MAX);
    let value = file_value::seal(&context.ca, id, number, value)?;
    Ok(FileVersion { value, size, created_at: clock(), is_template: false })
}

async fn update(
    context: &Context,
    caller: &Caller,
    request: &v1::UpdateFileRequest,
) -> Result<v1::UpdateFileResponse, ApiError> {
    let kind = convert::file_kind("kind", request.kind)?;
    for attempt in 1.. {
        let state = context.store.state();
        let file = find::file(&state, kind, &request.name)?;
        let mut labels = file.labels.clone();
        labels.retain(|name, _| !request.labels_remove.contains(name));
        labels.extend(request.labels_add.clone());
        let is_new = |value: &&v1::FileValue| {
            let newest = file_value::open(&context.ca, file, file.newest());
            newest.is_none_or(|newest| newest != value.data)
        };
        let given = match request.from_version {
            0 => request.value.clone(),
            number => Some(earlier_value(context, file, number)?),
        };
        if given.is_some() {
            access::check_file(&state, caller, file)?;
            reach::check(&context.volumes, &state, caller, access::services_with(&state, file).collect())
                .await?;
        }
        let value = given.as_ref().filter(is_new);
        let number = file.newest() + 1;
        let value =
            value.map(|value| version(&context.ca, kind, &file.id, number, &value.data, file.is_template()));
        let value = value.transpose()?;
        let read = if request.version == 0 { file.version } else { request.version };
        let command = Command::UpdateFile { id: file.id, version: read, labels, value, at: clock() };
        match context.store.propose_as(caller, command).await {
            Err(ProposeError::Refused(Refusal::Stale { .. }))
                if request.version == 0 && attempt < ATTEMPTS => {}
            outcome => {
                outcome?;
                return answer(context, kind, &request.name, number);
            }
        }
    }
    Err(ApiError::NotLeading)
}

fn earlier_value(context: &Context, file: &File, number: u64) -> Result<v1::FileValue, ApiError> {
    let data = file_value::open(&context.ca, file, number);
    let missing = || ApiError::not_found("version", &format!("{number} of {} {}", file.kind, file.name));
    Ok(v1::FileValue { data: data.ok_or_else(missing)? })
}

/// The file as it is now, and who is updated because it has this version.
fn answer(
    context: &Context,
    kind: FileKind,
    name: &str,
    number: u64,
) -> Result<v1::UpdateFileResponse, ApiError> {
    let state = context.store.state();
    let file = find::file(&state, kind, name)?;
    let is_updated = |service: &&Arc<controller_core::Service>| {
        let has = service.template.files.iter().any(|has| has.file == file.id && has.version == number);
        has && service.update.state == UpdateState::Updating
    };
    let updated: BTreeSet<String> =
        state.services().filter(is_updated).map(|service| service.spec.name.clone()).collect();
    let file = Some(convert::file(&state, file));
    Ok(v1::UpdateFileResponse { file, updated: updated.into_iter().collect() })
}

fn get(context: &Context, request: &v1::GetFileRequest) -> Result<v1::GetFileResponse, ApiError> {
    let kind = convert::file_kind("kind", request.kind)?;
    let state = context.store.state();
    let file = find::file(&state, kind, &request.name)?;
    let number = if request.number == 0 { file.newest() } else { request.number };
    if !file.versions.contains_key(&number) {
        return Err(ApiError::not_found("version", &format!("{number} of {kind} {}", file.name)));
    }
    let value = match kind {
        FileKind::Secret => None,
        FileKind::Config => file_value::open(&context.ca, file, number).map(|data| v1::FileValue { data }),
    };
    Ok(v1::GetFileResponse { file: Some(convert::file(&state, file)), value })
}
