//! Help, completions, man pages and versions.

use std::collections::BTreeSet;

use crate::home::Home;

/// All subcommands as paths of names.
fn commands() -> Vec<Vec<String>> {
    fn collect(command: &clap::Command, path: &[String], all: &mut Vec<Vec<String>>) {
        for sub in command
            .get_subcommands()
            .filter(|sub| sub.get_name() != "help" && !sub.is_hide_set())
        {
            let path = [path, &[sub.get_name().to_owned()]].concat();
            collect(sub, &path, all);
            all.push(path);
        }
    }
    let mut all = Vec::new();
    collect(&ctl::command(), &[], &mut all);
    all
}

#[test]
fn help_of_every_command_fits_100_columns() {
    let home = Home::new();
    let all = commands();
    assert!(all.len() > 50, "only {} commands", all.len());
    for path in all {
        let output = home.run(&format!("{} --help", path.join(" ")));
        let help = output.success();
        assert!(help.contains("Usage: goctl "), "{path:?}: {help}");
        for line in help.lines() {
            assert!(line.chars().count() <= 100, "{path:?}: {line}");
        }
    }
}

#[test]
fn every_command_and_option_has_help() {
    fn check(command: &clap::Command) {
        for argument in command.get_arguments() {
            let name = format!("{} {}", command.get_name(), argument.get_id());
            assert!(argument.get_help().is_some(), "{name} has no help");
        }
        assert!(
            command.get_about().is_some(),
            "{} has no help",
            command.get_name()
        );
        command.get_subcommands().for_each(check);
    }
    check(&ctl::command());
}

#[test]
fn short_help_begins_with_examples_and_names_only_what_exists() {
    let home = Home::new();
    for command in ["", "run ", "submit "] {
        let [short, full] = ["-h", "--help"].map(|flag| home.ok(&format!("{command}{flag}")));
        assert!(
            short.starts_with("Examples:\n") && short.lines().count() <= 45,
            "{short}"
        );
        assert!(full.lines().count() > 100, "{full}");
        for line in short.lines().filter(|line| line.starts_with("  ")) {
            let words = Vec::from_iter(line.split_whitespace().map(Into::into));
            if line.starts_with("  goctl ") {
                assert!(ctl::args::parse(&words).is_ok(), "{line}");
            } else {
                let name = line
                    .trim()
                    .split("  ")
                    .next()
                    .unwrap()
                    .split('<')
                    .next()
                    .unwrap();
                assert!(full.contains(&format!("  {name}")), "{line}");
            }
        }
    }
    assert!(home.ok("submit --dry-run -- ls -h").contains("-h"));
}

#[test]
fn missing_command_prints_help_to_stderr() {
    let output = Home::new().run("");
    assert_eq!((output.code, output.stdout.as_str()), (2, ""));
    assert!(
        output.stderr.contains("Jobs:\n  submit "),
        "{}",
        output.stderr
    );
}

#[test]
fn version_works_without_a_cluster() {
    let home = Home::new();
    let version = format!("goctl {}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(home.ok("--version"), version);
    let text = home.run("version");
    assert!(text.success().contains("cluster  unknown"), "{text:?}");
}

#[test]
fn completions_include_nested_commands() {
    let home = Home::new();
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let output = home.run(&format!("completions {shell}"));
        for word in ["submit", "join-token", "--no-requeue", "mark-lost"] {
            assert!(
                output.success().contains(word.trim_start_matches("--")),
                "{shell}: {word}"
            );
        }
    }
}

#[test]
fn bash_completions_are_valid() {
    let home = Home::new();
    home.write("goctl.bash", home.ok("completions bash"));
    let mut bash = std::process::Command::new("bash");
    bash.args(["-n", "goctl.bash"]).current_dir(home.path(""));
    assert!(bash.status().unwrap().success());
}

#[test]
fn every_command_has_a_man_page() {
    let home = Home::new();
    home.ok("--quiet man man1");
    let names = std::fs::read_dir(home.path("man1")).unwrap();
    let names: BTreeSet<String> = names
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    for path in commands() {
        let name = format!("goctl-{}.1", path.join("-"));
        assert!(names.contains(&name), "{name} is missing");
    }
    let page = home.read("man1/goctl.1");
    assert!(
        page.contains(".TH goctl 1") && page.contains("Exit codes"),
        "{page}"
    );
}

#[test]
fn closed_stdout_prints_no_error() {
    let home = Home::new();
    let mut goctl = home.command("completions bash");
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let child = goctl.stdout(writer).spawn().unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(141));
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "");
}
