//! The Catalog service. Agents keep no tags or tokens of the cluster's registry: they ask here for each request, so a
//! push is visible, and a revoked token refused, on all nodes at once.

use std::collections::BTreeSet;
use std::ops::Bound;

use container_spec::image::{is_digest, pinned};
use controller_api::convert;
use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::hash_secret;
use controller_ca::identity::known_node;
use controller_core::image::peers;
use controller_core::image::registry::copies;
use controller_core::object::registry::{Access, Change, Edit, Manifest, Repository, Token};
use controller_core::{AuditEntry, Command, Node, NodeId, State};
use proto::v1::catalog_server::Catalog;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::Context;
use crate::grant::Grant;

/// Nodes beyond the needed copies that an upload may go to when others fail.
const SPARE_TARGETS: usize = 2;
/// A lookup of a shared blob names the holders of at most this many manifests.
const MAX_MANIFESTS_PER_BLOB: usize = 64;

impl Context {
    /// Returns the token, or `None` for a grant.
    fn authorise<'a>(
        &self,
        state: &'a State,
        password: &str,
        repository: &str,
        access: Access,
    ) -> Result<Option<&'a Token>, Status> {
        let Some(token) = state.registry_token(&hash_secret(password), clock()) else {
            return match Grant::open(&self.ca, password) {
                Some(grant) if access == Access::Pull && grant.opens(state, repository) => Ok(None),
                _ => Err(Status::unauthenticated(
                    "the token is unknown, revoked or expired (ctl registry token create)",
                )),
            };
        };
        if !repository.is_empty() && !state.token_allows(token, repository, access) {
            let verb = format!("{access:?}").to_lowercase();
            let refused = format!("token {} has no {verb} access to {repository:.200}", token.name);
            let entry = AuditEntry {
                number: 0,
                at: clock(),
                user: token.user.clone(),
                action: verb,
                object: format!("image {repository:.200}"),
                refused: refused.clone(),
            };
            let store = self.store.clone();
            tokio::spawn(async move { store.audit(entry).await });
            return Err(Status::permission_denied(refused));
        }
        if access > Access::Pull
            && let Some(upstream) = state.registry().settings.upstream(repository)
        {
            return Err(Status::permission_denied(format!(
                "{repository} is a read-only cache of {upstream}"
            )));
        }
        Ok(Some(token))
    }

    async fn edit(
        &self,
        password: &str,
        repository: String,
        access: Access,
        edit: Edit,
    ) -> Result<(), Status> {
        self.authorise(&self.store.state(), password, &repository, access)?;
        Ok(self.change(Change::Edit { repository, edit, token: Some(hash_secret(password)) }).await?)
    }

    async fn change(&self, change: Change) -> Result<(), ApiError> {
        self.store.propose_checked(Command::ChangeRegistry { change: Box::new(change), at: clock() }).await?;
        Ok(())
    }
}

#[tonic::async_trait]
impl Catalog for Context {
    async fn lookup(&self, request: Request<v1::LookupRequest>) -> Reply<v1::LookupResponse> {
        known_node(&self.store, request.extensions())?;
        let request = request.into_inner();
        let state = self.store.state();
        let name = &request.repository;
        let token = self.authorise(
            &state,
            &request.password,
            name,
            crate::convert::registry_access(request.access()),
        )?;
        let allows = |name: &str, access| token.is_some_and(|token| state.token_allows(token, name, access));
        let registry = state.registry();
        let mut response =
            registry.repositories.get(name).map(|it| contents(&state, it, &request)).unwrap_or_default();
        if let Some(last) = request.names_after.filter(|_| name.is_empty()) {
            let names =
                registry.repositories.range((Bound::Excluded(last), Bound::Unbounded)).map(|(name, _)| name);
            response.names = names
                .filter(|name| allows(name, Access::Pull))
                .take(request.max_names as usize)
                .cloned()
                .collect();
        }
        let needed = copies::needed(&state);
        let targets = copies::targets(&copies::pool(&state), name);
        Ok(Response::new(v1::LookupResponse {
            may_push: allows(name, Access::Push),
            targets: targets.into_iter().take(needed + SPARE_TARGETS).map(peer).collect(),
            copies: u32::try_from(needed).unwrap_or(u32::MAX),
            upstream: registry.settings.upstream(name).unwrap_or_default(),
            ..response
        }))
    }

    async fn commit_manifest(
        &self,
        request: Request<v1::CommitManifestRequest>,
    ) -> Reply<v1::CommitManifestResponse> {
        known_node(&self.store, request.extensions())?;
        let request = request.into_inner();
        let stored = request.manifest.unwrap_or_default();
        let manifest = Manifest {
            media_type: stored.media_type,
            size: stored.size_bytes,
            blobs: request.blobs,
            children: request.children,
            subject: Some(request.subject).filter(|subject| !subject.is_empty()),
            holders: stored.holders.iter().filter_map(|holder| holder.node_id.parse().ok()).collect(),
            ..Manifest::default()
        };
        let edit = Edit::Push {
            digest: stored.digest,
            manifest,
            tag: Some(request.tag).filter(|tag| !tag.is_empty()),
        };
        self.edit(&request.password, request.repository, Access::Push, edit).await?;
        Ok(Response::new(v1::CommitManifestResponse {}))
    }

    async fn delete_manifest(
        &self,
        request: Request<v1::DeleteManifestRequest>,
    ) -> Reply<v1::DeleteManifestResponse> {
        known_node(&self.store, request.extensions())?;
        let v1::DeleteManifestRequest { password, repository, reference } = request.into_inner();
        let edit = if is_digest(&reference) { Edit::Remove(reference) } else { Edit::Untag(reference) };
        self.edit(&password, repository, Access::Delete, edit).await?;
        Ok(Response::new(v1::DeleteManifestResponse {}))
    }

    async fn sync_copies(&self, request: Request<v1::SyncCopiesRequest>) -> Reply<v1::SyncCopiesResponse> {
        let id = known_node(&self.store, request.extensions())?;
        let request = request.into_inner();
        let state = self.store.state();
        let has_no_part = || !request.has_copies && copies::pool(&state).iter().all(|node| node.id != id);
        if request.known_version != 0 && (request.known_version == copies::version(&state) || has_no_part()) {
            return Ok(Response::new(v1::SyncCopiesResponse {
                version: request.known_version,
                ..Default::default()
            }));
        }
        if let Some(change) =
            state.node(&id).and_then(|node| copies::report(&state, node, &request.gained, &request.lost))
        {
            self.change(change).await?;
        }
        let state = self.store.state();
        let copies::Duties { held, fetch } = copies::duties(&state, &id);
        let granted = |key: String| {
            let grant = Grant::repository(key.split('@').next().unwrap_or_default());
            (key, grant.seal(&self.ca))
        };
        let fetch = fetch.into_iter().map(granted).collect();
        Ok(Response::new(v1::SyncCopiesResponse { version: copies::version(&state), held, fetch }))
    }

    async fn resolve_grant(
        &self,
        request: Request<v1::ResolveGrantRequest>,
    ) -> Reply<v1::ResolveGrantResponse> {
        known_node(&self.store, request.extensions())?;
        let request = request.into_inner();
        let state = self.store.state();
        let image =
            Grant::open(&self.ca, &request.grant).and_then(|grant| pinned(&grant.shared_image(&state)?));
        let image =
            image.ok_or_else(|| Status::unauthenticated("the grant is invalid, or its task has ended"))?;
        let digest = image.rsplit('@').next().unwrap_or_default();
        let nodes = if request.list_nodes { peers::with_digest(&state, digest) } else { Vec::new() };
        Ok(Response::new(v1::ResolveGrantResponse {
            image,
            nodes: nodes.into_iter().map(convert::peer).collect(),
        }))
    }
}

fn peer(node: &Node) -> v1::PeerNode {
    convert::peer(node.into())
}

/// Answers a lookup in an existing repository.
fn contents(state: &State, repository: &Repository, request: &v1::LookupRequest) -> v1::LookupResponse {
    let holders = |ids: &BTreeSet<NodeId>| {
        let mut nodes: Vec<&Node> = ids.iter().filter_map(|id| state.node(id)).map(AsRef::as_ref).collect();
        nodes.sort_by_key(|node| !node.is_ready());
        nodes.into_iter().map(peer).collect()
    };
    let manifest = |(digest, manifest): (&str, &Manifest)| v1::StoredContent {
        digest: digest.to_owned(),
        size_bytes: manifest.size,
        media_type: manifest.media_type.clone(),
        holders: holders(&manifest.holders),
    };
    let blob = |digest: &String| {
        let having =
            repository.with_blob(digest).filter(|it| copies::ready_holders(state, it).next().is_some());
        let first = repository.with_blob(digest).next()?;
        let ids =
            having.take(MAX_MANIFESTS_PER_BLOB).chain([first]).flat_map(|it| it.holders.iter().copied());
        let size_bytes = *first.blobs.get(digest)?;
        Some(v1::StoredContent {
            digest: digest.clone(),
            size_bytes,
            media_type: String::new(),
            holders: holders(&ids.collect()),
        })
    };
    let references = request.manifests.iter().chain(repository.referrers(&request.referrers_of));
    let tags = request.names_after.iter().flat_map(|last| repository.tags_after(last));
    v1::LookupResponse {
        exists: true,
        manifests: references.filter_map(|reference| repository.find(reference)).map(manifest).collect(),
        blobs: request.blobs.iter().filter_map(blob).collect(),
        names: tags.take(request.max_names as usize).map(|(tag, _)| tag.clone()).collect(),
        ..v1::LookupResponse::default()
    }
}
