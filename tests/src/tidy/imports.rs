//! The imports between the modules of one package, and their cycles.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use super::source::SourceFile;

/// The names of a module or item, from the root of its package.
type ModulePath<'a> = Vec<&'a str>;
type Graph<'a> = BTreeMap<ModulePath<'a>, BTreeSet<ModulePath<'a>>>;

/// Describes the import cycles between the files below `src`. Unit tests do not count, nor do
/// imports between a module and its own submodules.
pub fn import_cycles(src: &Path, files: &[SourceFile]) -> Vec<String> {
    let graph = import_graph(src, files);
    let mut reported = BTreeSet::new();
    let mut cycles = Vec::new();
    for cycle in graph
        .keys()
        .filter_map(|start| shortest_cycle(&graph, start))
    {
        if reported.insert(BTreeSet::from_iter(cycle.clone())) {
            let names: Vec<String> = cycle.iter().map(|module| module.join("::")).collect();
            cycles.push(format!("{}: {}", src.display(), names.join(" → ")));
        }
    }
    cycles
}

fn import_graph<'a>(src: &Path, files: &'a [SourceFile]) -> Graph<'a> {
    let mut modules = BTreeMap::new();
    for file in files {
        let Some(name) = file.path.strip_prefix(src).ok().and_then(Path::to_str) else {
            continue;
        };
        let names = name.trim_end_matches(".rs").split('/');
        let module: ModulePath<'_> = names.filter(|name| *name != "lib").collect();
        if !module.contains(&"tests") {
            let code = file.code.split("\nmod tests {").next().unwrap_or_default();
            modules.insert(module, named_paths(code));
        }
    }
    let mut graph = Graph::new();
    for (module, paths) in &modules {
        let imported = paths
            .iter()
            .filter_map(|path| resolve(&modules, module, path));
        let others =
            imported.filter(|other| !other.starts_with(module) && !module.starts_with(other));
        graph.insert(module.clone(), others.collect());
    }
    graph
}

/// The module that defines what a path in module `from` names.
fn resolve<'a>(
    modules: &BTreeMap<ModulePath<'a>, Vec<ModulePath<'a>>>,
    from: &[&'a str],
    path: &[&'a str],
) -> Option<ModulePath<'a>> {
    let mut module = from.to_vec();
    for &name in path {
        match name {
            "crate" => module.clear(),
            "self" => {}
            "super" => module.truncate(module.len().checked_sub(1)?),
            _ if modules.contains_key(&[&module[..], &[name]].concat()) => module.push(name),
            _ if module == from => break,
            _ => {
                // The module may only export the item from a submodule.
                let exports = modules.get(&module)?.iter().filter(|export| {
                    export.last() == Some(&name) && !["crate", "super"].contains(&export[0])
                });
                let mut sources = exports.filter_map(|export| resolve(modules, &module, export));
                return sources.next().or(Some(module.clone()));
            }
        }
    }
    Some(module)
}

/// All paths with `::` in some code, with the braces of imports expanded.
fn named_paths(code: &str) -> Vec<ModulePath<'_>> {
    let is_separator = |c: char| !c.is_alphanumeric() && !matches!(c, '_' | ':');
    let mut prefixes: Vec<ModulePath<'_>> = Vec::new();
    let mut paths = Vec::new();
    for token in code.split_inclusive(is_separator) {
        let word = token.trim_end_matches(is_separator);
        let mut path = prefixes.last().cloned().unwrap_or_default();
        path.extend(word.split("::").filter(|name| !name.is_empty()));
        if token.ends_with("::{") {
            prefixes.push(path);
        } else if !word.is_empty() && path.len() > 1 {
            paths.push(path);
        }
        if token.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

/// Breadth-first search. The cycle begins and ends with `start`.
fn shortest_cycle<'a>(graph: &Graph<'a>, start: &ModulePath<'a>) -> Option<Vec<ModulePath<'a>>> {
    let mut visited = BTreeSet::new();
    let mut chains = VecDeque::from([vec![start.clone()]]);
    while let Some(chain) = chains.pop_front() {
        for next in graph.get(chain.last()?).into_iter().flatten() {
            let mut longer = chain.clone();
            longer.push(next.clone());
            if next == start {
                return Some(longer);
            }
            if visited.insert(next) {
                chains.push_back(longer);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cycles_with_last(code: &str) -> Vec<String> {
        let files = [
            ("src/lib.rs", "pub use a::A;"),
            ("src/a.rs", "use crate::{b::{self, B}, other};"),
            ("src/a/part.rs", "use super::A;"),
            ("src/b.rs", "fn f() { super::c::run(); }"),
            ("src/c.rs", code),
        ];
        let files = files.map(|(path, text)| SourceFile::new(path.into(), text.into()));
        import_cycles(Path::new("src"), &files)
    }

    #[test]
    fn cycle_is_found_through_braces_calls_and_exports() {
        assert_eq!(cycles_with_last("use crate::a::A;"), ["src: a → b → c → a"]);
        assert_eq!(cycles_with_last("use crate::A;"), ["src: a → b → c → a"]);
        assert!(cycles_with_last("/// See [`crate::a`].\nmod tests { use crate::a; }").is_empty());
    }
}
