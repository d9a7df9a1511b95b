//! Finds the durations on a command line that are probably mistakes.

use std::collections::BTreeSet;

use clap::{Arg, ArgMatches, Command};

use torrens_client::input::durations::check_text;

/// A global option appears at several levels, so this returns a set.
pub(crate) fn warnings(command: &Command, matches: &ArgMatches) -> BTreeSet<String> {
    let inner = matches.subcommand().and_then(|(name, inner)| Some(warnings(command.find_subcommand(name)?, inner)));
    let mut found = inner.unwrap_or_default();
    for (arg, setting) in durations(command) {
        let values = matches.try_get_raw(arg.get_id().as_str()).ok().flatten().into_iter().flatten();
        found.extend(values.filter_map(|value| check_text(&setting, value.to_str()?)));
    }
    found
}

/// The arguments that take a duration, with their names. A positional one has the name of its command.
fn durations(command: &Command) -> impl Iterator<Item = (&Arg, String)> {
    let is_duration = |arg: &&Arg| {
        let mut names = arg.get_value_names().into_iter().flatten();
        names.any(|name| ["DURATION", "PERIOD", "SECONDS"].into_iter().any(|kind| name.as_str().starts_with(kind)))
    };
    let name = |arg: &Arg| arg.get_long().map_or_else(|| command.get_name().to_owned(), |long| format!("--{long}"));
    command.get_arguments().filter(is_duration).map(move |arg| (arg, name(arg)))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;
    use torrens_client::input::durations::plausible;

    #[test]
    fn every_duration_argument_has_a_plausible_range_that_holds_its_default() {
        let top = Cli::command();
        let mut commands = vec![&top];
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().filter(|command| command.get_name() != "bench"));
            for (arg, setting) in durations(command) {
                assert!(plausible(&setting).is_some(), "{setting}");
                for default in arg.get_default_values() {
                    assert_eq!(check_text(&setting, default.to_str().unwrap()), None);
                }
            }
        }
    }
}
