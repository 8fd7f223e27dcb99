//! Generates the pages in `docs/reference/commands` from a program's clap definitions, and compares them with the files.
//!
//! Each program calls [`check`] in a unit test named `the_reference_is_current`; `UPDATE_EXPECT=1` rewrites the files. The pages
//! have every text of `--help`, so they are its snapshots too. They do not depend on the terminal or on environment variables.
//! `debian/man` turns them into man pages, and knows only the Markdown that is written here.
#![forbid(unsafe_code)]

pub mod durations;
pub mod released;
mod row;

use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, Command};

/// A table with at least this many rows is printed once; later commands that have all its rows link to it.
const MIN_SHARED_ROWS: usize = 4;
const NOTICE: &str = "<!-- Generated from the command line's definitions; UPDATE_EXPECT=1 cargo test --workspace --lib the_reference rewrites it. -->";

/// How a program's commands are spread over pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// All in `PROGRAM.md`.
    OnePage,
    /// Each group of commands in `PROGRAM-GROUP.md`, the others in `PROGRAM.md`.
    PagePerGroup,
}

/// Compares a program's pages, and its released flags, with its command line.
///
/// # Panics
/// If a page is stale or missing, or if there is one for a group that no longer exists.
pub fn check(program: Command, layout: Layout) {
    released::Surface::of_program(program.clone()).check(program.get_name());
    let prefix = format!("{}-", program.get_name());
    let pages = render(program, layout);
    for page in &pages {
        expect_test::expect_file![folder().join(&page.file)].assert_eq(&page.text);
    }
    if layout == Layout::PagePerGroup {
        for entry in std::fs::read_dir(folder()).expect("the pages were just read").flatten() {
            let file = entry.file_name().to_string_lossy().into_owned();
            let is_orphan = file.starts_with(&prefix) && !pages.iter().any(|page| page.file == file);
            assert!(!is_orphan, "docs/reference/commands/{file} describes no group of commands: delete it");
        }
    }
}

/// The top of the repository, above the package under test.
fn repository() -> PathBuf {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").expect("Cargo runs the test");
    Path::new(&package)
        .ancestors()
        .find(|folder| folder.join("Cargo.lock").exists())
        .expect("a workspace")
        .to_owned()
}

/// `docs/reference/commands`.
pub fn folder() -> PathBuf {
    repository().join("docs/reference/commands")
}

struct Page {
    file: String,
    text: String,
}

/// The arguments under one heading of a command's help.
struct Table {
    heading: String,
    rows: Vec<String>,
    /// A Markdown link to the command.
    link: String,
}

fn render(mut program: Command, layout: Layout) -> Vec<Page> {
    program.build();
    let has_own_page = |command: &Command| layout == Layout::PagePerGroup && command.has_subcommands();
    let file_of = |group: &Command| format!("{}-{}.md", program.get_name(), group.get_name());
    let commands = subcommands(&program);
    let mut writer = Writer::default();
    let mut pages = Vec::new();
    // Groups come first, so that a shortcut such as `ctl run` links to `ctl container run`.
    let mut groups: Vec<_> = commands.iter().filter(|command| has_own_page(command)).collect();
    groups.sort_by_key(|group| group.get_name());
    for group in groups {
        writer.start_page(file_of(group), group, Some(&program));
        writer.commands(&subcommands(group), group, &|_| None);
        pages.push(writer.finish_page());
    }
    writer.start_page(format!("{}.md", program.get_name()), &program, None);
    writer.commands(&commands, &program, &|command| has_own_page(command).then(|| file_of(command)));
    pages.push(writer.finish_page());
    pages
}

/// The subcommands that the help lists, in its order.
fn subcommands(command: &Command) -> Vec<&Command> {
    let is_listed = |command: &&Command| !command.is_hide_set() && command.get_name() != "help";
    let mut listed: Vec<_> = command.get_subcommands().filter(is_listed).collect();
    listed.sort_by_key(|command| command.get_display_order());
    listed
}

/// The words that call a command, such as `ctl service create`.
fn full_name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

fn anchor(command: &Command) -> String {
    format!("#{}", full_name(command).replace(' ', "-"))
}

#[derive(Default)]
struct Writer {
    file: String,
    /// The paragraphs of the current page.
    blocks: Vec<String>,
    /// The tables of all pages so far.
    tables: Vec<Table>,
}

impl Writer {
    fn start_page(&mut self, file: String, command: &Command, parent: Option<&Command>) {
        self.file = file;
        self.blocks = vec![NOTICE.to_owned(), format!("# {}", full_name(command))];
        self.describe(command, parent);
        if let Some(program) = parent.map(Command::get_name) {
            self.blocks.push(format!("The options of [`{program}`]({program}.md) apply to every command."));
        }
    }

    fn finish_page(&self) -> Page {
        Page { file: self.file.clone(), text: self.blocks.join("\n\n") + "\n" }
    }

    /// Lists commands, then describes those for which `own_page` names no other file.
    fn commands(
        &mut self,
        commands: &[&Command],
        parent: &Command,
        own_page: &dyn Fn(&Command) -> Option<String>,
    ) {
        let row = |command: &&Command| {
            let target = own_page(command).unwrap_or_else(|| anchor(command));
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            format!("| [`{}`]({target}) | {} |", full_name(command), row::cell(&about))
        };
        self.table("Commands", &commands.iter().map(row).collect::<Vec<_>>());
        for command in commands.iter().filter(|command| own_page(command).is_none()) {
            self.blocks.push(format!("## {}", full_name(command)));
            self.describe(command, Some(parent));
            self.commands(&subcommands(command), command, &|_| None);
        }
    }

    fn describe(&mut self, command: &Command, parent: Option<&Command>) {
        let about = command.get_long_about().or(command.get_about()).map(ToString::to_string);
        self.blocks.extend(about.iter().flat_map(|about| about.split("\n\n")).map(row::paragraph));
        let usage = command.clone().render_usage().to_string();
        let forms: Vec<_> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
        self.blocks.push(format!("```\n{}\n```", forms.join("\n")));
        let aliases: Vec<_> = command.get_visible_aliases().map(|alias| format!("`{alias}`")).collect();
        if !aliases.is_empty() {
            self.blocks.push(format!("Also called {}.", aliases.join(", ")));
        }
        if let Some(text) = command.get_after_long_help().or(command.get_after_help()) {
            self.blocks.push(format!("```\n{}\n```", text.to_string().trim_end()));
        }
        let link = format!("[`{}`]({}{})", full_name(command), self.file, anchor(command));
        for table in tables(command, parent, &link) {
            self.shared_table(table);
        }
    }

    /// Prints a table without the rows of the largest earlier one that it contains.
    fn shared_table(&mut self, table: Table) {
        let is_contained = |earlier: &&Table| {
            earlier.heading == table.heading
                && earlier.rows.len() >= MIN_SHARED_ROWS
                && earlier.rows.iter().all(|row| table.rows.contains(row))
        };
        let mut rows = table.rows.clone();
        if let Some(earlier) =
            self.tables.iter().filter(is_contained).max_by_key(|earlier| earlier.rows.len())
        {
            rows.retain(|row| !earlier.rows.contains(row));
            let end = if rows.is_empty() { "." } else { ", and these." };
            self.blocks.push(format!("{}: those of {}{end}", table.heading, earlier.link));
        }
        self.table(&table.heading, &rows);
        // Only complete tables are linked to, so that a reader never follows two links.
        if rows.len() == table.rows.len() {
            self.tables.push(table);
        }
    }

    fn table(&mut self, heading: &str, rows: &[String]) {
        if !rows.is_empty() {
            self.blocks.push(format!("| {heading} | |\n|---|---|\n{}", rows.join("\n")));
        }
    }
}

/// A command's visible arguments by heading, without `--help`, `--version` and the global options of its parent.
fn tables(command: &Command, parent: Option<&Command>, link: &str) -> Vec<Table> {
    let is_inherited = |argument: &Arg| {
        let mut above = parent.into_iter().flat_map(Command::get_arguments);
        argument.is_global_set() && above.any(|one| one.is_global_set() && one.get_id() == argument.get_id())
    };
    let is_listed = |argument: &&Arg| {
        use ArgAction::{Help, HelpLong, HelpShort, Version};
        let is_built_in = matches!(argument.get_action(), Help | HelpLong | HelpShort | Version);
        !is_built_in && !argument.is_hide_set() && !is_inherited(argument)
    };
    let mut arguments: Vec<_> = command.get_arguments().filter(is_listed).collect();
    arguments.sort_by_key(|argument| !argument.is_positional());
    let mut tables: Vec<Table> = Vec::new();
    for argument in arguments {
        let heading = match argument.is_positional() {
            true => "Arguments",
            false => argument.get_help_heading().unwrap_or("Options"),
        };
        let row = row::of(argument);
        match tables.iter_mut().find(|table| table.heading == heading) {
            Some(table) => table.rows.push(row),
            None => {
                tables.push(Table { heading: heading.to_owned(), rows: vec![row], link: link.to_owned() });
            }
        }
    }
    tables
}
