//! What the options of a launcher say about its nodes.

/// Options without a value, which the program may follow. `torchrun` accepts `_` for `-`.
const FLAGS: &str = "standalone m module no-python run-path use-env virtual-local-rank \
                     pernode oversubscribe allow-run-as-root tag-output report-bindings l v";

/// The names, without their dashes, and the values.
pub(crate) struct Options<'a>(Vec<(String, &'a str)>);

/// For a command whose start of `torchrun` cannot be seen: one in a container, or a program such
/// as `tune run`, which calls it as a function.
pub(crate) fn asks_for_one_node(words: &[&str]) -> bool {
    (0..words.len()).any(|first| Options::before_program(&words[first..]).is_torchrun_alone(None))
}

impl<'a> Options<'a> {
    /// The words after the program are its own.
    pub(crate) fn before_program(args: &[&'a str]) -> Options<'a> {
        let mut args = args.iter().copied().peekable();
        let mut options = Vec::new();
        while let Some(option) = args.next_if(|arg| arg.starts_with('-') && *arg != "--") {
            let (name, mut value) = option.split_once('=').unwrap_or((option, ""));
            let name = name.trim_start_matches('-').replace('_', "-");
            if name.ends_with("mca") || matches!(&*name, "env" | "genv") {
                args.next();
            }
            if !option.contains('=') && !FLAGS.split(' ').any(|flag| flag == name) {
                value = args
                    .next_if(|arg| !arg.starts_with('-'))
                    .unwrap_or_default();
            }
            options.push((name, value));
        }
        Options(options)
    }

    /// `default` is the number of nodes without an option for it.
    pub(crate) fn is_torchrun_alone(&self, default: Option<&str>) -> bool {
        matches!(self.torchrun_nodes().or(default), Some("1" | "1:1"))
            || self.abbreviated("stan", "standalone").is_some()
    }

    pub(super) fn torchrun_nodes(&self) -> Option<&str> {
        self.abbreviated("nn", "nnodes")
    }

    pub(super) fn names_hosts(&self) -> bool {
        self.get("H host hosts hostfile machinefile f").is_some()
    }

    pub(super) fn is_one_process_per_node(&self, nodes: usize) -> bool {
        let count = self.get("n np c").and_then(|count| count.parse().ok());
        let rule = self.get("map-by").unwrap_or_default();
        let is_spread = self.names_hosts() || rule.starts_with("node") || rule.contains('=');
        count.is_some_and(|count: usize| count == 1 || count <= nodes && is_spread)
            || rule.starts_with("ppr:1:node")
            || self.get("pernode").is_some()
            || self.get("N npernode ppn perhost") == Some("1")
    }

    fn get(&self, names: &str) -> Option<&str> {
        self.last(|name| names.split(' ').any(|wanted| wanted == name))
    }

    /// Python's `argparse` accepts any beginning of a name that no other option has.
    fn abbreviated(&self, shortest: &str, full: &str) -> Option<&str> {
        self.last(|name| name.starts_with(shortest) && full.starts_with(name))
    }

    fn last(&self, matches: impl Fn(&str) -> bool) -> Option<&str> {
        Some(self.0.iter().rfind(|(name, _)| matches(name))?.1)
    }
}
