//! The part of a key that all tasks of a step share. Each option is classified here.

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs::request::JobRequest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{Digest, digest};

/// What the tasks of a step get, as a digest for each part. A part is named as a reason names it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
pub struct Recipe {
    /// Script, uploads, variables, packages and image. A user can accept changes of these.
    program: BTreeMap<String, Digest>,
    /// All else.
    options: BTreeMap<String, Digest>,
}

impl Recipe {
    /// The parts that a request has by itself. The caller adds what its names stand for: uploads,
    /// images, the environment and secrets, and the defaults of the cluster.
    ///
    /// A new field does not compile until it is listed here.
    #[rustfmt::skip]
    pub fn of(request: &JobRequest) -> Recipe {
        let JobRequest {
            // The program.
            script, args, argv, entrypoint, init_steps, env,
            // Other options that can change a result.
            compat, workdir, stdin, stdout, stderr, append_output, mounts, allow_oom_kills, gpus,
            gpu_model, gpu_share_bytes, first_node_only, no_api, full_api, constraints, nodes,
            signal, exit_after_signal, time_limit_seconds, volumes, run_as_root, secrets, ports,
            inputs, outputs, output_on_failure, results_of, allow_missing_results,
            allow_failed_results, allow_empty_results, pass_on_results, keep, keep_on, checkpoint,
            // The caller adds these.
            image: _, uploads: _, environment: _, project: _, network: _,
            // These are in the key of each task.
            dependency: _, array: _, entries: _, columns: _, rows: _, entries_upload: _,
            // A study cannot have these.
            only_tasks: _, hold: _, terminal: _, web_port: _, save_image: _,
            // These decide where, when and whether a task runs, and not what it computes.
            name: _, tags: _, annotations: _, pull: _, cpu: _, memory_bytes: _, auto_memory: _,
            auto_time: _, debug: _, gpu_memory_bytes: _, scratch_bytes: _, resources: _,
            only_nodes: _, excluded_nodes: _, licenses: _, preferences: _, exclusive: _,
            placement: _, grace_period_seconds: _, requeue: _, retry: _, retry_delay_seconds: _,
            retry_memory_factor: _, retry_memory_max_bytes: _, queue: _, container_reuse: _,
            output_limit_bytes: _, disk_limit_bytes: _, nice: _, notify: _, mail_user: _,
            webhook: _, max_running: _, max_failures: _, begin_at: _, begin_delay_seconds: _,
            checkpoint_time_seconds: _, allow_outdated_results: _,
        } = request;
        let mut recipe = Recipe::default();
        let program = json!({
            "the script": script, "the list of arguments": args, "the command": argv,
            "the entrypoint": entrypoint, "the list of init steps": init_steps,
        });
        for (name, value) in parts(program) {
            recipe.add_program(name, &value);
        }
        for (name, value) in env {
            recipe.add_program(format!("the variable {name}"), value);
        }
        // A program that stops at the signal computes for as long as it may.
        let time = signal.as_ref().and(*time_limit_seconds);
        let files = json!({
            "workdir": workdir, "stdin": stdin, "stdout": stdout, "stderr": stderr,
            "append_output": append_output, "mount": mounts, "volume": volumes, "secret": secrets,
            "input": inputs, "output": outputs, "output_on_failure": output_on_failure,
            "results_of": results_of, "allow_missing_results": allow_missing_results,
            "allow_failed_results": allow_failed_results, "keep": keep, "keep_on": keep_on,
            "allow_empty_results": allow_empty_results, "pass_on_results": pass_on_results,
        });
        let others = json!({
            "compat": compat, "allow_oom_kills": allow_oom_kills, "gpus": gpus, "nodes": nodes,
            "gpu_model": gpu_model, "gpu_share": gpu_share_bytes, "constraint": constraints,
            "first_node_only": first_node_only, "no_api": no_api, "full_api": full_api,
            "signal": signal, "exit_after_signal": exit_after_signal, "time": time,
            "run_as_root": run_as_root, "port": ports, "checkpoint": checkpoint,
        });
        for (name, value) in parts(files).chain(parts(others)) {
            recipe.add_option(format!("the option {name}"), &value);
        }
        recipe
    }

    /// The same with the image, uploads, packages, project and network as the request names them,
    /// and without the results that it takes. That compares requests outside a study.
    pub fn as_written(request: &JobRequest) -> Recipe {
        let mut recipe = Recipe::of(request);
        recipe.options.remove("the option results_of");
        recipe.options.remove("the option keep");
        let program = json!({
            "the image": request.image, "the upload": request.uploads,
            "the environment": request.environment,
        });
        for (name, value) in parts(program) {
            recipe.add_program(name, &value);
        }
        let options = json!({"the project": request.project, "the network": request.network});
        for (name, value) in parts(options) {
            recipe.add_option(name, &value);
        }
        recipe
    }

    /// The names of the parts in which another one differs.
    pub fn differences(&self, other: &Recipe) -> Vec<String> {
        let program = differing(&self.program, &other.program);
        let options = differing(&self.options, &other.options);
        program.chain(options).cloned().collect()
    }

    /// Takes over each part in which `old` differs from `new`, as `old` has it.
    pub fn revert(&mut self, old: &Recipe, new: &Recipe) {
        let groups = [
            (&mut self.program, &old.program, &new.program),
            (&mut self.options, &old.options, &new.options),
        ];
        for (own, old, new) in groups {
            for name in differing(old, new) {
                own.remove(name);
                own.extend(old.get(name).map(|value| (name.clone(), *value)));
            }
        }
    }

    /// Adds a part whose change a user can accept.
    pub fn add_program(&mut self, name: String, value: &str) {
        self.program.insert(name, digest([value]));
    }

    /// Adds any other part.
    pub fn add_option(&mut self, name: String, value: &str) {
        self.options.insert(name, digest([value]));
    }

    /// True if at most the program differs.
    pub(crate) fn has_options_of(&self, other: &Recipe) -> bool {
        self.options == other.options
    }

    /// How it differs from an earlier one, such as `the script has changed`.
    pub(crate) fn changes_since(&self, old: &Recipe) -> Vec<String> {
        let describe = |name: String| match (old.has(&name), self.has(&name)) {
            (false, _) => format!("{name} was added"),
            (_, false) => format!("{name} was removed"),
            _ => format!("{name} has changed"),
        };
        self.differences(old).into_iter().map(describe).collect()
    }

    fn has(&self, name: &str) -> bool {
        self.program.contains_key(name) || self.options.contains_key(name)
    }
}

/// True if these options decide only where, when and whether tasks run.
pub fn are_harmless(options: &JobRequest) -> bool {
    let describes_step = options.name.is_some()
        || options.is_array()
        || options.dependency.is_some()
        || !options.results_of.is_empty()
        || !options.keep.is_empty();
    !describes_step && Recipe::as_written(options) == Recipe::as_written(&JobRequest::default())
}

fn differing<'a>(
    one: &'a BTreeMap<String, Digest>,
    other: &'a BTreeMap<String, Digest>,
) -> impl Iterator<Item = &'a String> {
    let names = BTreeSet::from_iter(one.keys().chain(other.keys())).into_iter();
    names.filter(|name| one.get(*name) != other.get(*name))
}

/// The fields that are set, as text. So a later release can add one without changing any key.
fn parts(object: Value) -> impl Iterator<Item = (String, String)> {
    let Value::Object(mut fields) = object else {
        unreachable!("the callers write objects")
    };
    let unset = [Value::Null, json!(false), json!([])];
    fields.retain(|_, value| !unset.contains(value));
    let fields = fields.into_iter();
    fields.map(|(name, value)| (name, value.to_string()))
}
