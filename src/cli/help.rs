//! Groups the two long lists of subcommands in `--help`. clap has only one heading for all subcommands.

use std::fmt::Write as _;

use clap::Command;

/// Headings, each with the names of its subcommands.
type Groups = &'static [(&'static str, &'static str)];

const ROLES: Groups = &[
    ("Commands for name owners", "key title cert ui agent notarise"),
    ("Commands for relying machines", "trust verify check audit"),
    ("Commands for operators", "status network operator proposal root zone ds registry backup replica"),
    ("Commands for developers", "testbed simulate bench"),
    ("Commands for the shell", "completions man"),
];

const PROPOSAL_SUBJECTS: Groups = &[
    (
        "Members",
        "add-member remove-member replace-member member member-names confirm-delegation rejoin approval-key structure",
    ),
    ("Key shares", "refresh refresh-schedule post-quantum cancel-epoch"),
    ("Zones and registration", "add-zone remove-zone delegation apex policy reserved-names registry-key"),
    ("DNSSEC", "roll-key confirm-ds key-policy denial introduce-key add-foreign-key remove-foreign-key"),
    ("Hidden primaries", "primary-policy release-version reset-serial"),
    (
        "Issuing CAs",
        "roll-issuer activate-issuer revoke-issuer issuer-csr issuer-chain crl-urls certified-addresses restore-revocations",
    ),
    ("Root CAs", "add-root retire-root root-signed root-reshared root-crl-lifetime"),
    ("Protocol and time", "upgrade recover-time"),
];

pub(super) fn grouped(command: Command) -> Command {
    let command = with_groups(command, ROLES);
    if command.find_subcommand("proposal").is_none() {
        return command;
    }
    command.mut_subcommand("proposal", |it| it.mut_subcommand("new", |it| with_groups(it, PROPOSAL_SUBJECTS)))
}

fn with_groups(command: Command, groups: Groups) -> Command {
    let (header, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let width = command.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or(0);
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in groups {
        // The owner-only build lacks some commands.
        let members: Vec<_> = names.split(' ').filter_map(|name| command.find_subcommand(name)).collect();
        if !members.is_empty() {
            let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        }
        for member in members {
            let (name, about) = (member.get_name(), member.get_about().unwrap_or_default());
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

#[cfg(all(test, feature = "server"))]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn each_visible_command_is_in_exactly_one_group() {
        let top = Cli::command();
        let kinds = top.find_subcommand("proposal").unwrap().find_subcommand("new").unwrap();
        for (command, groups) in [(&top, ROLES), (kinds, PROPOSAL_SUBJECTS)] {
            let mut listed: Vec<_> = groups.iter().flat_map(|(_, names)| names.split(' ')).collect();
            let mut visible: Vec<_> =
                command.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name).collect();
            listed.sort_unstable();
            visible.sort_unstable();
            assert_eq!(listed, visible);
        }
    }

    #[test]
    fn every_visible_command_has_an_example_and_none_is_superseded() {
        const SUPERSEDED: [&str; 4] = ["network propose", "network change", "network upgrade", "operator approve"];
        let top = Cli::command();
        let (mut commands, mut wrong) = (vec![&top], Vec::new());
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().filter(|it| !it.is_hide_set()));
            let text = command.get_after_help().unwrap_or_default().to_string();
            if !text.contains("Example") || SUPERSEDED.iter().any(|it| text.contains(it)) {
                wrong.push(command.get_name());
            }
        }
        assert!(wrong.is_empty(), "{wrong:?}");
    }
}
