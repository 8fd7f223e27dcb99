//! Executing the container's program.

use std::ffi::{CString, NulError};
use std::os::unix::ffi::OsStrExt;

use nix::errno::Errno;

use crate::plan::Program;

/// Where programs are looked for when the container's environment does not say.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Why it was not executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NotExecuted {
    /// Whether there was such a file at all.
    pub found: bool,
    pub errno: i32,
}

/// A program with everything that `execve` needs, prepared while there was still time.
#[derive(Debug)]
pub(crate) struct Executable {
    candidates: Vec<CString>,
    args: Vec<CString>,
    env: Vec<CString>,
}

impl Executable {
    /// Looks nothing up yet: the files are in a root this process may not have entered.
    pub(crate) fn new(program: &Program) -> Result<Executable, NulError> {
        let words = |words: &[String]| -> Result<Vec<CString>, NulError> {
            words.iter().map(|word| CString::new(word.as_str())).collect()
        };
        let name = program.args.first().map(String::as_str).unwrap_or_default();
        let candidates = candidates(name, &program.env).into_iter().map(CString::new);
        Ok(Executable {
            candidates: candidates.collect::<Result<_, _>>()?,
            args: words(&program.args)?,
            env: words(&program.env)?,
        })
    }

    /// Its arguments as `/proc/PID/cmdline` has them.
    pub(crate) fn command_line(&self) -> Vec<u8> {
        self.args.iter().flat_map(|word| word.as_bytes_with_nul()).copied().collect()
    }

    /// Whether the program is there to be executed, as far as can be told without doing it.
    pub(crate) fn missing(&self) -> Option<NotExecuted> {
        use rustix::fs::{Access, AtFlags, CWD, FileType, accessat, stat};
        let mut result = NotExecuted { found: false, errno: libc::ENOENT };
        for candidate in &self.candidates {
            let is_file = stat(candidate.as_c_str())
                .map(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile);
            match (is_file, accessat(CWD, candidate.as_c_str(), Access::EXEC_OK, AtFlags::empty())) {
                (Ok(true), Ok(())) => return None,
                (Ok(_), _) => result = NotExecuted { found: true, errno: libc::EACCES },
                (Err(_), _) => {}
            }
        }
        Some(result)
    }

    /// Returns only when nothing could be executed. As a shell does, what exists but may not be executed is
    /// passed over and remembered.
    pub(crate) fn run(&self) -> NotExecuted {
        let mut result = NotExecuted { found: false, errno: libc::ENOENT };
        for candidate in &self.candidates {
            let Err(errno) = nix::unistd::execve(candidate, &self.args, &self.env);
            match errno {
                Errno::ENOENT | Errno::ENOTDIR => {}
                Errno::EACCES => result = NotExecuted { found: true, errno: errno as i32 },
                other => return NotExecuted { found: true, errno: other as i32 },
            }
        }
        // ENOENT is also the kernel's answer for a program whose interpreter is missing.
        result.found |=
            self.candidates.iter().any(|candidate| rustix::fs::stat(candidate.as_c_str()).is_ok());
        result
    }
}

/// Where a program of this name is looked for.
fn candidates(name: &str, env: &[String]) -> Vec<Vec<u8>> {
    if name.contains('/') {
        return vec![name.as_bytes().to_vec()];
    }
    // The last one wins, as in most programs that read it.
    let path = env.iter().rev().find_map(|variable| variable.strip_prefix("PATH=")).unwrap_or(DEFAULT_PATH);
    // A relative directory would make the working directory of an image decide what runs.
    let directories = path.split(':').filter(|directory| directory.starts_with('/'));
    directories
        .map(|directory| std::path::Path::new(directory).join(name).as_os_str().as_bytes().to_vec())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_directories_are_not_searched() {
        let env = vec!["PATH=:.:bin:/usr/bin:/bin".to_owned()];
        assert_eq!(candidates("sh", &env), [b"/usr/bin/sh".to_vec(), b"/bin/sh".to_vec()]);
        assert_eq!(candidates("./sh", &env), [b"./sh".to_vec()]);
    }

    #[test]
    fn a_missing_program_is_told_from_one_that_may_not_be_executed() {
        let program = |name: &str| {
            Executable::new(&Program { args: vec![name.to_owned()], env: vec!["PATH=/bin".to_owned()] })
                .expect("no NUL")
        };
        assert_eq!(program("sh").missing(), None);
        assert_eq!(program("no-such-program").missing().map(|result| result.found), Some(false));
        assert_eq!(program("/etc/passwd").missing().map(|result| result.errno), Some(libc::EACCES));
    }
}
