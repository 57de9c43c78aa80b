//! Generates the manual's exit codes and former names from the command line's definition.

use verdict_manual_tables::{check, former_name, table};

use super::*;

/// The commands whose aliases are the names that other Kafka tools use, not former names.
const CLIENT_COMMANDS: [&str; 6] = ["topic", "group", "txn", "acl", "user", "broker"];

#[test]
fn manual_lists_every_exit_code() {
    let pages = [
        ("operations.md", &exit_codes::ALL[..]),
        ("rehearse-reference.md", &exit_codes::OF_REHEARSE[..]),
    ];
    for (page, codes) in pages {
        let rows = codes.iter().map(|it| [it.code.to_string(), it.meaning.to_owned()]);
        check(page, "exit codes", &table(["exit code", "meaning"], rows));
    }
}

#[test]
fn manual_lists_every_former_option() {
    let mut rows = Vec::new();
    let cli = Cli::command();
    for command in cli.get_subcommands().filter(|it| !CLIENT_COMMANDS.contains(&it.get_name())) {
        let name = command.get_name();
        let mut names: Vec<_> = command.get_all_aliases().map(|it| former_name(name, it)).collect();
        for argument in command.get_arguments() {
            let long = argument.get_long().unwrap_or_default();
            for alias in argument.get_all_aliases().unwrap_or_default() {
                names.push(former_name(format!("--{long}"), format!("--{alias}")));
            }
            for value in argument.get_possible_values() {
                for alias in value.get_name_and_aliases().skip(1) {
                    names.push(former_name(format!("--{long} {}", value.get_name()), alias));
                }
            }
        }
        if !names.is_empty() {
            rows.push([format!("`verdict {name}`"), names.join(", ")]);
        }
    }
    let generated = table(["command", "current name (former name)"], rows);
    check("compatibility.md", "former options", &generated);
}
