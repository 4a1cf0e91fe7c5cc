//! The option lines of other batch systems, and which of their options change what a job computes.

const TRANSLATE: &str = "write its options as #GO lines";
const SYSTEMS: [System; 4] = [
    System {
        prefix: "#SBATCH",
        name: "Slurm",
        remedy: "submit it with goctl slurm sbatch, or write its options as #GO lines",
        harmless: "-A --account -c --cpus-per-task --comment -C --constraint -e --error -x \
            --exclude --exclusive --hint -J --job-name --mail-type --mail-user --mem \
            --mem-per-cpu --mincpus --nice --no-requeue -w --nodelist --open-mode -o --output -p \
            --partition -q --qos --requeue --reservation -t --time --time-min --tmp --wckey -M \
            --clusters --threads-per-core --get-user-env -N=1 -N=1-1 --nodes=1 --nodes=1-1 \
            -n=1 --ntasks=1 --ntasks-per-node=1 --tasks-per-node=1 --export=ALL --export=NONE \
            --gres=gpu:0",
    },
    System {
        prefix: "#PBS",
        name: "PBS",
        remedy: TRANSLATE,
        harmless: "-A -e -j -k -l -m -M -N -o -p -P -q -r -S -V",
    },
    System {
        prefix: "#BSUB",
        name: "LSF",
        remedy: TRANSLATE,
        harmless: "-B -e -eo -J -M -n -N -o -oo -P -q -R -u -W",
    },
    System {
        prefix: "#$",
        name: "Grid Engine",
        remedy: TRANSLATE,
        harmless: "-A -cwd -e -j -l -m -M -N -o -p -P -pe -q -r -R -S -V",
    },
];

/// Another batch system.
pub(super) struct System {
    prefix: &'static str,
    pub(super) name: &'static str,
    /// How to run a script that was written for it.
    pub(super) remedy: &'static str,
    /// Its options for CPUs, memory, time, queues, logs and mail. `=` names a harmless value.
    harmless: &'static str,
}

impl System {
    /// The system to which a trimmed line gives options.
    pub(super) fn of(line: &str) -> Option<&'static System> {
        SYSTEMS.iter().find(|system| {
            let rest = line.strip_prefix(system.prefix).unwrap_or_default();
            rest.trim_start().starts_with(['-', '–', '—'])
        })
    }

    /// The first option of such a line without which the job would compute something else.
    pub(super) fn essential_option(&self, line: &str) -> Option<String> {
        let rest = &line[self.prefix.len()..];
        let by_spaces = || rest.split_whitespace().map(String::from).collect();
        let words = shlex::split(rest).unwrap_or_else(by_spaces);
        let is_option = |word: &str| word.starts_with(['-', '–', '—']);
        words.iter().enumerate().find_map(|(position, word)| {
            let next = words.get(position + 1).filter(|next| !is_option(next));
            let next = next.map_or("", String::as_str);
            (is_option(word) && !self.is_harmless(word, next))
                .then(|| crate::format::sanitize(format!("{word} {next}").trim_end()))
        })
    }

    fn is_harmless(&self, word: &str, next: &str) -> bool {
        let is_slurm = self.name == "Slurm";
        let joins_values = is_slurm || self.name == "PBS";
        let (name, value) = match word.split_at_checked(2) {
            Some(("--", _)) => word.split_once('=').unwrap_or((word, next)),
            Some((short, value)) if joins_values && !value.is_empty() => (short, value),
            Some(_) | None => (word, next),
        };
        // LSF has the indices of an array in its name, and GPUs and nodes are among the resources.
        let hides_more = name == "-J" && value.contains('[')
            || matches!(name, "-l" | "-R") && (value.contains("gpu") || has_several_nodes(value));
        if hides_more && !is_slurm {
            return false;
        }
        let with_value = format!("{name}={value}");
        let mut harmless = self.harmless.split(' ');
        harmless.any(|known| known == name || known == with_value)
    }
}

/// For resources such as `nodes=4:ppn=8` and `select=4`.
fn has_several_nodes(resources: &str) -> bool {
    let mut settings = resources
        .split([',', ':'])
        .filter_map(|part| part.split_once('='));
    let has_further_nodes = resources.contains('+');
    settings.any(|(name, count)| {
        matches!(name, "nodes" | "select") && (count != "1" || has_further_nodes)
    })
}
