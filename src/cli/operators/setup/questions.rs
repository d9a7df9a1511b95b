//! Asks at the terminal for what the command line omits.

use std::io::{self, BufRead, IsTerminal, Read};

use rustix::termios::{QueueSelector, tcflush};

use super::{failure, progress};
use crate::cli::support::output::{Failure, readable};
use crate::cli::support::prompt;
use crate::limits::MAX_INPUT_FILE;
use torrens_client::shell::shell_word;
use torrens_server::internal::setup::Answers;

pub fn can_ask() -> bool {
    !cfg!(test) && io::stdin().is_terminal()
}

/// Repeats a question until `parse` accepts the answer. Without a terminal, the error names the `flag` that answers it.
pub fn ask<T>(question: &str, flag: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, Failure> {
    if !can_ask() {
        return Err(failure(format!("{flag} is required, because there is no terminal to ask at")));
    }
    loop {
        match parse(&read_line(&format!("{question}: "))?) {
            Ok(value) => return Ok(value),
            Err(error) => progress(&error),
        }
    }
}

/// Like [`ask`]. An empty answer, or the lack of a terminal, selects `default`.
pub fn ask_or<T>(question: &str, default: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, Failure> {
    if !can_ask() {
        return parse(default).map_err(failure);
    }
    let question = format!("{question} [{}]", readable(default));
    ask(&question, "", |answer| parse(if answer.is_empty() { default } else { answer }))
}

/// Like [`ask`], but stores the answer at once, and uses a stored one that is still valid.
pub fn ask_once<T>(
    answers: &Answers,
    question: &str,
    option: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T, Failure> {
    if let Some(stored) = answers.get::<String>(option)
        && let Ok(value) = parse(&stored)
    {
        report_stored(option, &stored);
        return Ok(value);
    }
    let (value, text) = ask(question, &format!("--{option}"), |text| Ok((parse(text)?, text.to_owned())))?;
    answers.set(option, &text).map_err(failure)?;
    Ok(value)
}

pub fn report_stored(option: &str, answer: &str) {
    progress(&format!("using your earlier answer: --{option} {}", shell_word(answer)));
}

pub fn confirm(question: &str) -> Result<bool, Failure> {
    // Keys that were pressed during the wait are not an answer.
    tcflush(io::stdin(), QueueSelector::IFlush).map_err(failure)?;
    prompt::confirm(question)
}

fn read_line(prompt: &str) -> Result<String, Failure> {
    eprint!("{prompt}");
    let mut line = String::new();
    match io::stdin().lock().take(MAX_INPUT_FILE).read_line(&mut line) {
        Ok(0) => Err(failure("cancelled; run the command again to continue")),
        Ok(_) => Ok(line.trim().into()),
        Err(error) => Err(failure(format!("cannot read from the terminal: {error}"))),
    }
}
