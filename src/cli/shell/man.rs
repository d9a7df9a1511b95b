//! `torrens man`: manual pages, made of the same texts as `--help`.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Command, CommandFactory};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use serde_json::{Value, json};

use crate::cli::Cli;
use crate::cli::support::output::{Failure, Report};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens man | man -l -
  torrens man --out /usr/local/share/man/man1")]
pub struct Args {
    /// Write the pages of all commands to this directory [default: print torrens(1)]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

impl Args {
    pub fn run(&self) -> Result<Report, Failure> {
        let pages = pages();
        let Some(folder) = &self.out else {
            let (_, page) = pages.into_iter().next().expect("the command itself has a page");
            return Ok(Report::accepted(page, Value::Null));
        };
        for (file, page) in &pages {
            write(folder, file, page).map_err(|error| Failure::Usage(format!("{}: {error}", folder.display())))?;
        }
        let text = format!("Wrote {} pages to {}\n", pages.len(), folder.display());
        Ok(Report::accepted(text, json!({ "pages": pages.iter().map(|(file, _)| file).collect::<Vec<_>>() })))
    }
}

fn write(folder: &Path, file: &str, page: &str) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    fs::write(folder.join(file), page)
}

/// File names and pages: of the command itself, and of each that it has.
fn pages() -> Vec<(String, String)> {
    let mut command = Cli::command().disable_help_subcommand(true);
    command.build();
    let mut pages = Vec::new();
    add_pages(&command, &mut pages);
    pages
}

fn add_pages(command: &Command, pages: &mut Vec<(String, String)>) {
    let mut page = Vec::new();
    render(command, &mut page).expect("writing to memory cannot fail");
    let name = command.get_display_name().unwrap_or("torrens");
    pages.push((format!("{name}.1"), String::from_utf8(page).expect("made of our own texts")));
    for command in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        add_pages(command, pages);
    }
}

fn render(command: &Command, page: &mut dyn Write) -> io::Result<()> {
    let man = Man::new(command.clone());
    let (title, version) = (command.get_display_name().unwrap_or("torrens"), env!("CARGO_PKG_VERSION"));
    writeln!(page, ".TH {} 1 \"\" \"Torrens {version}\" \"Torrens manual\"", title.to_uppercase())?;
    man.render_name_section(page)?;
    let mut synopsis = Vec::new();
    man.render_synopsis_section(&mut synopsis)?;
    // A group of alternatives can be longer than a line, so allow breaks within it and do not justify it.
    let synopsis = String::from_utf8_lossy(&synopsis).replace('|', "|\\:").replace("SYNOPSIS\n", "SYNOPSIS\n.na\n");
    writeln!(page, "{synopsis}.ad")?;
    man.render_description_section(page)?;
    let notes = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let notes = Notes::read(&notes);
    notes.description.to_writer(page)?;
    man.render_options_section(page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(page)?;
    }
    notes.exit_status.to_writer(page)?;
    notes.examples.to_writer(page)
}

/// What stands below the options in `--help`.
struct Notes {
    description: Roff,
    exit_status: Roff,
    examples: Roff,
}

impl Notes {
    fn read(text: &str) -> Self {
        let (mut description, mut exit_status, mut examples) = (Roff::new(), Roff::new(), Roff::new());
        for paragraph in text.split("\n\n").filter(|paragraph| !paragraph.is_empty()) {
            let lines = ["Example:\n", "Examples:\n"].iter().find_map(|heading| paragraph.strip_prefix(heading));
            if let Some(lines) = lines {
                examples.control("SH", ["EXAMPLES"]);
                add(&mut examples, lines);
            } else if let Some(codes) = paragraph.strip_prefix("Exit codes: ") {
                exit_status.control("SH", ["EXIT STATUS"]);
                add(&mut exit_status, codes);
            } else {
                description.control("PP", []);
                add(&mut description, paragraph);
            }
        }
        Self { description, exit_status, examples }
    }
}

/// Examples and tables keep their lines; all else is filled.
fn add(roff: &mut Roff, paragraph: &str) {
    let as_it_is = paragraph.lines().any(|line| line.contains("  "));
    if as_it_is {
        roff.control("nf", []);
    }
    paragraph.lines().for_each(|line| _ = roff.text([roman(line)]));
    if as_it_is {
        roff.control("fi", []);
    }
}
