//! Roadstead's gRPC API, generated from the `.proto` files beside this crate: messages, clients and servers in [`v1`],
//! and who may make each call in [`rules`]. The comments in those files are the API's documentation.
//!
//! `spec/` converts to and from [`container_spec`], which all three programs need.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod connectivity;
pub mod reflection;
pub mod rpc;
pub mod rules;
mod spec;
pub mod variables;

pub use self::rpc::{Reply, Responses, Service, Streaming, routes};

/// The path under which a node serves the cluster's registry to other nodes, as plain HTTP/2 beside gRPC.
pub const REGISTRY_NODE_PREFIX: &str = "/roadstead.registry/";

/// The label of a service that says from which sources `ctl deploy` built its image: `SOURCES@IMAGE_ID`.
pub const BUILD_SOURCES_LABEL: &str = "roadstead.build-sources";

/// Package `roadstead.v1`.
pub mod v1 {
    #![allow(
        missing_docs,
        missing_debug_implementations,
        unreachable_pub,
        clippy::pedantic,
        clippy::large_enum_variant,
        reason = "generated code"
    )]

    tonic::include_proto!("roadstead.v1");

    /// Messages with secrets print only the named field.
    macro_rules! debug_only {
        ($($message:ident $(. $field:ident)?),*) => {$(
            impl std::fmt::Debug for $message {
                fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.debug_struct(stringify!($message))$(.field(stringify!($field), &self.$field))?.finish_non_exhaustive()
                }
            }
        )*};
    }

    debug_only!(
        BackupRequest,
        CheckoutDeploy.project,
        CommitManifestRequest.repository,
        CreateRegistryTokenResponse,
        DeleteManifestRequest.repository,
        DeployCommitRequest.stack,
        EnvFile.file,
        ExternalAccountBinding.key_id,
        FollowBranchResponse.branch,
        GetKeysResponse.incarnation,
        GitRemote.url,
        LogInRequest.user,
        LogInResponse.user,
        LookupRequest.repository,
        RegistryAuth.registry,
        ServiceEnvironment.service,
        SetIssuerRequest.issuer,
        SetReceiverRequest.receiver,
        Variable.name,
        VariableUses.needs_files
    );

    impl std::fmt::Debug for FileValue {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            write!(f, "FileValue({} bytes)", self.data.len())
        }
    }
}
