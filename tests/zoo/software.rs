//! What `uses.toml` says of a piece of software: how it is run, and what its users type into it.
//!
//! Lines are the shell's, and run in the container. What is written and found again is always the name of a ship, `Vasa`.
//! A use whose fields are missing does not apply.

use std::path::{Path, PathBuf};

/// A piece of software and its image.
#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Software {
    /// The folder of its recipe.
    #[serde(skip)]
    pub(crate) name: String,
    /// The archive with its image.
    #[serde(skip)]
    pub(crate) archive: String,
    /// Whether `make stress` has it.
    pub(crate) sample: bool,
    /// Options of every `run`. `{recipe}` is the folder of the recipe.
    pub(crate) options: Vec<String>,
    /// What stands after the image.
    pub(crate) arguments: Vec<String>,
    /// The folder that is kept on a volume.
    pub(crate) data: Option<String>,
    /// The shell of the image, with its options.
    pub(crate) shell: Vec<String>,
    /// Succeeds once the software can be used.
    pub(crate) ready: Option<String>,
    /// Keeps the name of the ship.
    pub(crate) write: Option<String>,
    /// Prints it.
    pub(crate) read: Option<String>,
    /// What its log says after all that.
    pub(crate) log: Option<String>,
    /// Its exit code when it is stopped.
    pub(crate) stops: i32,
    /// Whether its image has a health check.
    pub(crate) health: bool,
    /// The port that it exposes, with its protocol.
    pub(crate) port: Option<String>,
    /// Prints the ship in another container of this image, which reaches the software as `$HOST`, `$PORT`.
    pub(crate) ask: Option<String>,
    /// Prints a backup.
    pub(crate) dump: Option<String>,
    /// Reads one on its standard input.
    pub(crate) load: Option<String>,
    /// Another user that it can run as.
    pub(crate) user: Option<String>,
    /// The folders that it needs in memory when the root is read-only.
    pub(crate) temporary: Option<Vec<String>>,
    /// What it may take.
    pub(crate) memory: String,
    /// Containers that print something and end.
    pub(crate) once: Vec<Once>,
}

/// A container that prints something and ends.
#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Once {
    /// Options of this `run`.
    #[serde(default)]
    pub(crate) options: Vec<String>,
    /// What stands after the image.
    pub(crate) arguments: Vec<String>,
    /// A part of what it prints.
    pub(crate) says: String,
    /// Its exit code.
    #[serde(default)]
    pub(crate) code: i32,
}

impl Default for Software {
    fn default() -> Self {
        Self {
            name: String::new(),
            archive: String::new(),
            sample: false,
            options: Vec::new(),
            arguments: Vec::new(),
            data: None,
            shell: vec!["sh".to_owned(), "-c".to_owned()],
            ready: None,
            write: None,
            read: None,
            log: None,
            stops: 0,
            health: false,
            port: None,
            ask: None,
            dump: None,
            load: None,
            user: None,
            temporary: None,
            memory: "512m".to_owned(),
            once: Vec::new(),
        }
    }
}

/// Where the recipes and their builder are.
pub(crate) fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("zoo")
}

/// Everything that says how it is used, by name. Its files are mounted from a copy in `scratch`, which any user can reach.
pub(crate) fn all(scratch: &Path) -> Vec<Software> {
    itest::programs::succeed(
        std::process::Command::new("cp").arg("-a").arg(folder().join("images")).arg(scratch),
    );
    let recipes = std::fs::read_dir(scratch.join("images")).expect("the recipes are there");
    let mut all: Vec<_> = recipes.filter_map(|entry| read(&entry.expect("it can be read").path())).collect();
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all
}

fn read(recipe: &Path) -> Option<Software> {
    let path = recipe.join("uses.toml");
    let text = std::fs::read_to_string(&path).ok()?.replace("{recipe}", &recipe.display().to_string());
    let mut software: Software =
        toml::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    software.name = recipe.file_name()?.to_str()?.to_owned();
    Some(software)
}
