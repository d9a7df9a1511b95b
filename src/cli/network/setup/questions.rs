//! Asks at the terminal for what the command line omits.

use std::io::{self, BufRead, IsTerminal, Read};

use rustix::termios::{QueueSelector, tcflush};

use super::progress;
use crate::cli::network::wrong;
use crate::cli::output::Failure;
use crate::cli::prompt;
use crate::limits::MAX_INPUT_FILE;

pub(super) fn can_ask() -> bool {
    !cfg!(test) && io::stdin().is_terminal()
}

/// Repeats a question until `parse` accepts the answer. Without a terminal, the error names the `flag` that answers it.
pub(super) fn ask<T>(question: &str, flag: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, Failure> {
    if !can_ask() {
        return Err(wrong(format!("{flag} is required, because there is no terminal to ask at")));
    }
    loop {
        match parse(&read_line(&format!("{question}: "))?) {
            Ok(value) => return Ok(value),
            Err(error) => progress(&error),
        }
    }
}

pub(super) fn confirm(question: &str) -> Result<bool, Failure> {
    // Keys that were pressed during the wait are not an answer.
    tcflush(io::stdin(), QueueSelector::IFlush).map_err(wrong)?;
    prompt::confirm(question)
}

fn read_line(prompt: &str) -> Result<String, Failure> {
    eprint!("{prompt}");
    let mut line = String::new();
    match io::stdin().lock().take(MAX_INPUT_FILE).read_line(&mut line) {
        Ok(0) => Err(wrong("cancelled; run the command again to continue")),
        Ok(_) => Ok(line.trim().into()),
        Err(error) => Err(wrong(format!("cannot read from the terminal: {error}"))),
    }
}
