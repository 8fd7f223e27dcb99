//! Builds images from Dockerfiles.
//!
//! [`language`] is pure and knows what stands in a file. [`build`] goes through the stages that the target needs, those that do not
//! wait for each other side by side; `stage` carries out one instruction after the other on an image in the making; `copy` and `run`
//! are those that change files. Each of them asks the cache first, by what goes into it: the layers below, the command, and the
//! content of files, never their times.
//!
//! What is somewhere else comes by `remote` and `repository`.
//!
//! Containers of steps are ordinary ones of the engine, as are layers and images. Who asked, by whatever protocol, hears of it
//! through [`Progress`]. Deliberately absent: any protocol.
#![forbid(unsafe_code)]

mod build;
mod copy;
mod history;
mod language;
mod progress;
mod remote;
mod repository;
mod run;
mod scratch;
mod stage;

pub use build::{BuildError, Built, Client, Request, Source, bases, build, context_paths, platforms};
pub use language::{Fault, excerpt};
pub use progress::{Outcome, Progress, Reporter};
pub use remote::{Remote, fetch_context};
pub use repository::Repository;
