//! Requests that break a rule. Repeating one unchanged fails again.

use std::sync::Arc;

use crate::language::ParseError;

/// What is wrong with a request, its Dockerfile or its LLB.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Invalid {
    #[error(transparent)]
    Dockerfile(ParseError),
    #[error("{rule}: {detail}; with check=error=true a warning fails the build")]
    CheckFailed { rule: &'static str, detail: String },
    /// The reason is that of the `# check=` parser.
    #[error("{0}")]
    CheckDirective(String),
    /// The reason is that of the parser for `.dockerignore` and `--exclude`.
    #[error("{0}")]
    Pattern(String),
    #[error("cannot read {name}: {reason}")]
    UnreadableIgnoreFile { name: String, reason: &'static str },
    /// Docker's clients know this wording.
    #[error("the Dockerfile ({0}) cannot be empty")]
    EmptyDockerfile(String),
    #[error("invalid LLB: {0}")]
    Llb(String),
    #[error("a step has no command")]
    NoCommand,
    #[error("invalid {what} {text:?}: {reason}")]
    Value { what: String, text: String, reason: String },
    #[error(transparent)]
    Base64(base64::DecodeError),
    #[error("{path}: {source}")]
    ContextEntry { path: String, source: Arc<std::io::Error> },
    #[error("invalid repository {url}#{reference}")]
    Repository { url: String, reference: String },
    #[error("a cache of type {kind} needs {key}=")]
    MissingCacheOption { kind: String, key: &'static str },
    #[error("an image needs a name to be pushed: add --tag")]
    PushWithoutName,
    #[error("{0} is not allowed: build with --allow {0}")]
    MissingEntitlement(String),
    #[error("secret {0} is not text; mount it as a file")]
    BinarySecret(String),
    #[error("this needs a BuildKit client: use 'ctl build' or 'docker buildx build'")]
    NeedsSession,
    #[error("{0} is not a frontend: it has no entrypoint")]
    NotAFrontend(String),

    // References to something that the build does not have.
    #[error("no such ref: {0}")]
    NoSuchRef(String),
    #[error("the build has no input {0:?}")]
    NoSuchInput(String),
    #[error("there is no output {0}")]
    NoSuchOutput(String),

    // Features that the builder does not have.
    #[error("unknown frontend {0:?}: use dockerfile.v0 or gateway.v0")]
    UnsupportedFrontend(String),
    #[error("unsupported request {0}: use check, outline or targets")]
    UnsupportedCall(String),
    #[error("unsupported context {0:?}: it is neither a repository nor a URL")]
    UnsupportedContext(String),
    #[error("unsupported source {0:?}")]
    UnsupportedSource(String),
    #[error("LLB's build and passthrough operations are not supported")]
    UnsupportedOperation,
    #[error("source policies in JSON are not supported; use Dockerfile.rego")]
    UnsupportedPolicy,
    #[error("unknown output type {0:?}: use image, registry, oci, docker, local or tar")]
    UnsupportedOutput(String),
    #[error("unsupported compression {0:?}: use gzip, zstd or uncompressed")]
    UnsupportedCompression(String),
    #[error("unsupported cache type {0:?}: use registry, local or inline")]
    UnsupportedCache(String),

    // Exceeded limits. Each variant holds the limit.
    #[error("a build can target at most {0} platforms")]
    TooManyPlatforms(usize),
    #[error("a build has at most {0} operations")]
    TooManyOperations(usize),
    #[error("a build has at most {0} steps that depend on each other")]
    TooManySteps(usize),
    #[error("a merge has at most {0} layers")]
    TooManyMergedLayers(usize),
    #[error("an image has at most {0} layers: combine some steps")]
    TooManyLayers(usize),
    #[error("a context has at most {0} files; leave some out with .dockerignore")]
    TooManyFiles(usize),
    #[error(".dockerignore may have at most {0} patterns")]
    TooManyPatterns(usize),
    #[error("frontends are nested more than {0} deep")]
    TooManyFrontends(usize),
}
