//! Tests what `verdict rehearse` prints and saves of its variables and of the program's names.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

const VERDICT: &str = env!("CARGO_BIN_EXE_verdict");
const SECRET: &str = "correct-horse-battery";
/// Prints its variables, also where a long line is split, and fails if a fault interrupts a transaction.
/// It has two transactional ids, so that the faults name them. By default, they have control characters.
const PROGRAM: &str = r#"
ID=${ID:-$(printf 'a\n\033b')}
echo "connecting to $URL with $PASSWORD"
printf '%1990s%s\n' '' "$PASSWORD"
for id in "$ID" "$ID-2"; do
    echo order | "$1" topic produce out -b "$BROKERS" --transaction commit --transactional-id "$id" --timeout 0s || exit
done
"#;

struct Project(TempDir);

impl Project {
    /// Rehearses the program until its first violation, and returns the output.
    fn with_violation(variables: &[&str]) -> (Self, String) {
        let project = Self(tempfile::tempdir().unwrap());
        fs::write(project.0.path().join("program.sh"), PROGRAM).unwrap();
        let mut arguments = vec!["--env=BROKERS={bootstrap}", "--topic=out", "--violations=1"];
        arguments.extend(variables.iter().flat_map(|it| ["--env", it]));
        arguments.extend(["--check=true", "--json=report.json", "--junit=report.xml"]);
        arguments.extend(["--", "sh", "program.sh", VERDICT, SECRET]);
        let (code, output) = project.rehearse(&arguments, &[]);
        assert_eq!(code, Some(127), "{output}");
        (project, output)
    }

    fn with_secrets() -> (Self, String) {
        Self::with_violation(&[
            &format!("PASSWORD={SECRET}"),
            &format!("URL=kafka://user:{SECRET}@{{bootstrap}}/db"),
            &format!("ID={SECRET}-{{instance}}"),
        ])
    }

    fn rehearse(&self, arguments: &[&str], variables: &[(&str, &str)]) -> (Option<i32>, String) {
        let mut command = Command::new(VERDICT);
        command.arg("rehearse").args(arguments).current_dir(&self.0);
        for name in ["PASSWORD", "URL", "ID"] {
            command.env_remove(name);
        }
        let output = command.envs(variables.iter().copied()).output().unwrap();
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }
}

#[test]
fn no_file_or_report_has_the_value_of_a_variable() {
    let (project, output) = Project::with_secrets();
    let files =
        ["rehearsal-1.toml", "rehearsal-1.log", "rehearsal-1.html", "report.json", "report.xml"];
    for text in files.map(|name| project.read(name)).iter().chain([&output]) {
        assert!(!text.contains("correct-") && !text.contains("-battery"), "{text}");
    }
    assert!(output.contains("with {env.PASSWORD}") && output.contains("({env.ID.1}1)"), "{output}");
}

#[test]
fn replay_names_the_missing_variables() {
    let (project, _) = Project::with_secrets();
    let (code, output) = project.rehearse(&["--replay=rehearsal-1.toml"], &[("URL", "u")]);
    assert_eq!(code, Some(2), "{output}");
    assert!(output.contains("no value for PASSWORD, ID;"), "{output}");
}

#[test]
fn replay_takes_values_from_the_environment_the_command_line_and_the_file() {
    let (project, _) = Project::with_secrets();
    let edited = project.read("rehearsal-1.toml").replace("\"URL\"", "\"URL=u\"");
    fs::write(project.0.path().join("edited.toml"), edited).unwrap();
    let arguments = ["--replay=edited.toml", "--runs=2", "--env", &format!("PASSWORD={SECRET}")];
    // The saved fault fires only if its transactional id is that of this replay.
    let (code, output) = project.rehearse(&arguments, &[("ID", "another-id-{instance}")]);
    assert_eq!(code, Some(127), "{output}");
    assert!(output.contains("connecting to u with {env.PASSWORD}"), "{output}");
}

#[test]
fn syntax_error_does_not_quote_a_value() {
    let project = Project(tempfile::tempdir().unwrap());
    fs::write(project.0.path().join("rehearse.toml"), format!("\nenv = {{ A = \"{SECRET} }}"))
        .unwrap();
    let (code, output) = project.rehearse(&[], &[]);
    assert_eq!(code, Some(2), "{output}");
    assert!(output.contains("line 2") && !output.contains(SECRET), "{output}");
}

#[test]
fn transactional_id_cannot_add_a_line() {
    let (_, output) = Project::with_violation(&[]);
    assert!(output.contains(r"(a\n\u{1b}b)") && !output.contains('\u{1b}'), "{output}");
}
