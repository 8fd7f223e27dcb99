//! What the registries of the world do, one table each. Each departure names who says so: a specification, documentation, or
//! somebody who has measured it. What a table does not name is as the specification has it.

/// How one of them behaves.
pub(super) struct Profile {
    pub(super) name: &'static str,
    pub(super) login: Login,
    /// What it answers to a login that has run out: 401 with a challenge, or another status with a code and words.
    pub(super) stale: (u16, &'static str, &'static str),
    /// Where an upload has its place; `{own}` is the registry, `{storage}` another host.
    pub(super) place: &'static str,
    /// Headers of the answer that begins an upload.
    pub(super) begun: &'static [(&'static str, &'static str)],
    /// The status for a piece that it took.
    pub(super) patched: u16,
    /// What it says that it has, after a piece.
    pub(super) count: Count,
    /// Bytes of the largest piece that it takes, where a piece names its range; 0: none at all.
    pub(super) largest_piece: usize,
    /// Bytes of the smallest one, but for the last.
    pub(super) smallest_piece: usize,
    /// Whether it loses what comes with the end of an upload that began with pieces.
    pub(super) drops_last: bool,
    /// What it says of an upload that broke.
    pub(super) status: Status,
    /// Whether it takes over blobs from its other repositories.
    pub(super) mounts: bool,
    /// Whether layers are fetched from another host.
    pub(super) blobs_elsewhere: bool,
    /// Whether it lists by itself what is about a manifest.
    pub(super) lists_referrers: bool,
    /// What stands before the path of the next page of tags.
    pub(super) links_from: &'static str,
}

#[derive(Clone, Copy)]
pub(super) enum Login {
    /// User and password with every request.
    Basic,
    /// A token, from this host or another one; `{token}` in the answer of its service is the token.
    Token { elsewhere: bool, answer: &'static str },
}

#[derive(Clone, Copy)]
pub(super) enum Count {
    Right,
    /// What it had after the first piece, for ever.
    First,
}

#[derive(Clone, Copy)]
pub(super) enum Status {
    Told,
    /// One byte more than it has.
    OneAhead,
    /// It knows nothing of it.
    Unknown,
    /// It redirects to a page for people.
    Page,
}

/// <https://github.com/opencontainers/distribution-spec/blob/v1.1.1/spec.md>, and for tokens
/// <https://distribution.github.io/distribution/spec/auth/token/>.
pub(super) const PLAIN: Profile = Profile {
    name: "plain",
    login: Login::Token { elsewhere: false, answer: r#"{"token":"{token}"}"# },
    stale: (401, "UNAUTHORIZED", "authentication required"),
    place: "/v2/{name}/blobs/uploads/{id}?state=x",
    begun: &[],
    patched: 202,
    count: Count::Right,
    largest_piece: usize::MAX,
    smallest_piece: 0,
    drops_last: false,
    status: Status::Told,
    mounts: true,
    blobs_elsewhere: false,
    lists_referrers: false,
    links_from: "",
};

pub(super) const DOCKER_HUB: Profile = Profile {
    name: "Docker Hub",
    // The service is auth.docker.io, tokens last 300 s: https://docs.docker.com/reference/api/registry/auth/
    login: Login::Token {
        elsewhere: true,
        answer: r#"{"token":"{token}","access_token":"{token}","expires_in":300,"issued_at":"2026-11-07T10:00:00Z"}"#,
    },
    // https://github.com/distribution/distribution/blob/v2.8.3/docs/spec/api.md (Location is absolute)
    place: "https://{own}/v2/{name}/blobs/uploads/{id}?_state=x",
    // From a CDN: https://docs.docker.com/desktop/setup/allow-list/
    blobs_elsewhere: true,
    ..PLAIN
};

/// Measured: <https://github.com/lajstrom/lajstrom/blob/main/docs/registries/ghcr.md>
pub(super) const GHCR: Profile = Profile {
    name: "GHCR",
    place: "/v2/{name}/blobs/upload/{id}",
    // https://github.com/oras-project/rust-oci-client/issues/35
    largest_piece: 4 << 20,
    status: Status::Page,
    blobs_elsewhere: true,
    ..PLAIN
};

/// Measured: <https://github.com/lajstrom/lajstrom/blob/main/docs/registries/ecr.md>
pub(super) const ECR: Profile = Profile {
    name: "ECR",
    // A password for 12 hours: https://docs.aws.amazon.com/AmazonECR/latest/userguide/registry_auth.html
    login: Login::Basic,
    // https://github.com/flipt-io/flipt/issues/3043
    stale: (403, "DENIED", "Your authorization token has expired. Reauthenticate and try again."),
    begun: &[("oci-chunk-min-length", "10485760"), ("range", "bytes=0-10485760")],
    patched: 201,
    // https://github.com/aws/containers-roadmap/issues/2831
    count: Count::First,
    smallest_piece: 5_000_000,
    drops_last: true,
    status: Status::Unknown,
    // Unless the account has it switched on: https://docs.aws.amazon.com/AmazonECR/latest/userguide/blob-mounting.html
    mounts: false,
    // From S3, which refuses a login beside its own: https://github.com/open-policy-agent/opa/pull/6728
    blobs_elsewhere: true,
    lists_referrers: true,
    links_from: "https://{own}",
    ..PLAIN
};

pub(super) const ECR_PUBLIC: Profile = Profile {
    name: "ECR Public",
    login: Login::Token { elsewhere: false, answer: r#"{"token":"{token}"}"# },
    // https://github.com/aws/containers-roadmap/issues/2835 and https://github.com/oras-project/oras-go/issues/1227
    stale: (400, "DENIED", "Your Authorization Token is invalid."),
    ..ECR
};

pub(super) const GOOGLE: Profile = Profile {
    name: "Google Artifact Registry",
    login: Login::Token { elsewhere: false, answer: r#"{"token":"{token}","expires_in":3600}"# },
    // https://github.com/containers/skopeo/issues/1101
    place: "https://{own}/artifacts-uploads/namespaces/{name}/uploads/{id}",
    // No pieces: https://cloud.google.com/artifact-registry/docs/reference/docker-api
    largest_piece: 0,
    ..PLAIN
};

/// Measured: <https://github.com/lajstrom/lajstrom/blob/main/docs/registries/gitlab.md>
pub(super) const GITLAB: Profile = Profile {
    name: "GitLab",
    // The service is GitLab itself: https://docs.gitlab.com/administration/packages/container_registry/
    login: Login::Token { elsewhere: true, answer: r#"{"token":"{token}"}"# },
    // It is made from distribution 2, which gives up an upload that broke in the middle of a piece:
    // https://github.com/distribution/distribution/pull/3755
    status: Status::Unknown,
    ..PLAIN
};

/// Measured: <https://github.com/lajstrom/lajstrom/blob/main/docs/registries/harbor.md>
pub(super) const HARBOR: Profile = Profile {
    name: "Harbor",
    login: Login::Token {
        elsewhere: false,
        answer: r#"{"token":"{token}","access_token":"","expires_in":1800,"issued_at":"2026-11-07T10:00:00Z"}"#,
    },
    // Distribution 2.8, as GitLab's.
    status: Status::Unknown,
    lists_referrers: true,
    ..PLAIN
};

/// Docker's own registry behind a proxy that ends TLS and does not say so: it takes itself for plain http
/// (<https://github.com/distribution/distribution/issues/479>).
pub(super) const PROXIED: Profile = Profile {
    name: "a registry behind a proxy",
    place: "http://{own}/v2/{name}/blobs/uploads/{id}?_state=x",
    links_from: "http://{own}",
    ..PLAIN
};

/// Measured: <https://github.com/lajstrom/lajstrom/blob/main/docs/registries/quay.md>
pub(super) const QUAY: Profile = Profile { name: "Quay", status: Status::OneAhead, ..PLAIN };
