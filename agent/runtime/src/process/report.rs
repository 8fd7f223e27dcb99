//! What a child's messages mean to its parent.

use std::io;
use std::os::fd::OwnedFd;

use super::{CreateError, ProcessError, StartError, failed};
use crate::channel::KeeperEnd;
use crate::channel::message::{FromInit, Streams, ToInit};

/// The parent's ends of a child's standard streams.
#[derive(Debug, Default)]
pub struct Ends {
    /// Write end of its standard input, if that is a pipe.
    pub stdin: Option<OwnedFd>,
    /// Read end of its standard output; `None` with a terminal.
    pub stdout: Option<OwnedFd>,
    /// Read end of its standard error; `None` with a terminal.
    pub stderr: Option<OwnedFd>,
    /// Master side of its terminal.
    pub terminal: Option<OwnedFd>,
}

impl Ends {
    /// Sorts what came with [`FromInit::Streams`].
    fn of(streams: Streams, descriptors: Vec<OwnedFd>) -> Ends {
        let mut descriptors = descriptors.into_iter();
        match streams {
            Streams::Terminal => Ends { terminal: descriptors.next(), ..Ends::default() },
            Streams::Pipes { stdin } => Ends {
                stdin: if stdin { descriptors.next() } else { None },
                stdout: descriptors.next(),
                stderr: descriptors.next(),
                terminal: None,
            },
        }
    }
}

/// How far a child has come.
#[derive(Debug)]
pub(crate) enum Report {
    /// Its standard streams are made.
    Streams(Ends),
    /// Everything is mounted, and it waits for the hooks of its parent's namespaces.
    Mounted,
    /// It runs hooks for which the parent need not wait.
    Hooks,
    /// It waits at its gate; with how long each step took.
    Ready(Vec<(String, u64)>),
    /// It has executed its program, or died.
    Closed,
}

/// Waits for the next word of the child that is to run `program`.
pub(crate) fn hear(channel: &KeeperEnd, program: &str) -> Result<Report, ProcessError> {
    let Some((message, descriptors)) = channel.receive().map_err(|source| StartError::Lost { source })?
    else {
        return Ok(Report::Closed);
    };
    let program = program.to_owned();
    match message {
        FromInit::Streams(streams) => Ok(Report::Streams(Ends::of(streams, descriptors))),
        FromInit::Mounted => Ok(Report::Mounted),
        FromInit::Hooks => Ok(Report::Hooks),
        FromInit::Ready { timings } => Ok(Report::Ready(timings)),
        FromInit::HookFailed(reason) => Err(CreateError::Hook(reason).into()),
        FromInit::Failed { step, object, errno: 0, reason } => {
            Err(failed(&step, object, io::Error::other(reason)).into())
        }
        FromInit::Failed { step, object, errno, .. } => {
            Err(failed(&step, object, io::Error::from_raw_os_error(errno)).into())
        }
        FromInit::NotExecuted { found: false, .. } => Err(StartError::NotFound { program }.into()),
        FromInit::NotExecuted { errno: libc::ENOENT, .. } => {
            Err(StartError::NoInterpreter { program }.into())
        }
        FromInit::NotExecuted { errno, .. } => {
            Err(StartError::NotExecutable { program, source: io::Error::from_raw_os_error(errno) }.into())
        }
    }
}

/// Opens a child's gate; returns when it has executed `program`, or with the reason why it could not.
pub(crate) fn open_gate(channel: &KeeperEnd, program: &str) -> Result<(), ProcessError> {
    channel.send(&ToInit::Go, &[]).map_err(|source| StartError::Lost { source })?;
    match hear(channel, program)? {
        Report::Closed => Ok(()),
        _ => Err(StartError::Lost { source: io::ErrorKind::InvalidData.into() }.into()),
    }
}

/// A child that died before it could say why.
pub(crate) fn silent(name: &str) -> CreateError {
    let source =
        io::Error::new(io::ErrorKind::UnexpectedEof, "the process exited without reporting an error");
    failed("wait-for-child", name, source)
}
