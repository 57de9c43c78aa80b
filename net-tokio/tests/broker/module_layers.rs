//! Checks the module layering of every crate. Files in different directories never import each
//! other, directly or indirectly, and a cycle within a directory has at most three files. Outside the
//! core, whole directories do not import each other either.
//!
//! A module may import its ancestors, because they define the types that it adds methods to.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The modules that each module imports, by module path (`store::log::segment`).
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Collects the source of every module under a directory, excluding tests.
fn sources(dir: &Path, path: &[&str], found: &mut BTreeMap<String, String>) {
    for entry in std::fs::read_dir(dir).expect("the source directory exists") {
        let entry = entry.expect("readable").path();
        let name = entry.file_stem().and_then(|name| name.to_str()).expect("UTF-8");
        let is_test = name == "testing" || name.ends_with("tests");
        let is_rust = entry.extension().is_none_or(|extension| extension == "rs");
        if is_test || !is_rust {
            continue;
        }
        let own: Vec<&str> = path.iter().copied().chain([name]).collect();
        if entry.is_dir() {
            sources(&entry, &own, found);
        } else {
            let module = if matches!(name, "mod" | "lib") { path } else { &own };
            let text = std::fs::read_to_string(&entry).expect("readable");
            let text = text
                .split("#[cfg(test)]\nmod tests {")
                .next()
                .expect("split yields at least one part");
            found.insert(module.join("::"), text.to_owned());
        }
    }
}

/// Expands the braces of a `use` tree into full paths.
fn paths(prefix: &str, tree: &str, found: &mut Vec<String>) {
    let tree = tree.trim();
    let Some((head, rest)) = tree.split_once('{') else {
        return found.push(format!("{prefix}{tree}"));
    };
    let group = rest.strip_suffix('}').expect("the braces are balanced");
    let (mut depth, mut start) = (0, 0);
    for (at, character) in group.char_indices().chain([(group.len(), ',')]) {
        match character {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                let part = &group[start..at];
                if !part.trim().is_empty() {
                    paths(&format!("{prefix}{head}"), part, found);
                }
                start = at + 1;
            }
            _ => {}
        }
    }
}

/// For each module, the names that it imports and their paths.
type ImportedNames = BTreeMap<String, BTreeMap<String, String>>;

/// Resolves a path used in module `from` to the module that defines the name, following re-exports.
/// Returns `None` for paths outside this crate.
fn target(from: &str, path: &str, names: &ImportedNames) -> Option<String> {
    let mut base: Vec<&str> = from.split("::").filter(|part| !part.is_empty()).collect();
    let mut parts = path.split("::").map(str::trim).peekable();
    match parts.next()? {
        "crate" => base.clear(),
        "self" => {}
        "super" => drop(base.pop()),
        _ => return None,
    }
    while parts.next_if_eq(&"super").is_some() {
        base.pop();
    }
    let mut known = base.join("::");
    for part in parts.filter(|part| *part != "self") {
        let next = if known.is_empty() { part.to_owned() } else { format!("{known}::{part}") };
        if names.contains_key(&next) {
            known = next;
            continue;
        }
        // `use self::a as b` names an item of the module itself.
        let next_path = names[&known].get(part).filter(|next| *next != path);
        let reexported = next_path.and_then(|path| target(&known, path, names));
        return reexported.or(Some(known));
    }
    Some(known)
}

fn names_of(text: &str) -> BTreeMap<String, String> {
    let mut found = Vec::new();
    for statement in text.split(';') {
        let tree = statement.lines().enumerate().find_map(|(at, line)| {
            let (before, _) = line.split_once("use ")?;
            let is_one = before.is_empty() || (before.starts_with("pub") && before.ends_with(' '));
            let rest: Vec<&str> = statement.lines().skip(at).collect();
            is_one.then(|| rest.join(" ")[before.len() + 4..].to_owned())
        });
        tree.into_iter().for_each(|tree| paths("", &tree, &mut found));
    }
    let last = |path: &String| path.rsplit("::").next().unwrap_or_default().trim().to_owned();
    found.into_iter().map(|path| (last(&path), path)).collect()
}

fn imports(crate_dir: &str) -> Imports {
    let mut modules = BTreeMap::new();
    sources(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(crate_dir).join("src"),
        &[],
        &mut modules,
    );
    let names: ImportedNames =
        modules.iter().map(|(module, text)| (module.clone(), names_of(text))).collect();
    let of = |(module, found): (&String, &BTreeMap<String, String>)| {
        let targets = found.values().filter_map(|path| target(module, path, &names));
        let is_ancestor = |other: &String| {
            other.is_empty() || module == other || module.starts_with(&format!("{other}::"))
        };
        let others = targets.filter(|other| !is_ancestor(other));
        (module.clone(), others.collect())
    };
    names.iter().map(of).collect()
}

fn reachable<'a>(from: &'a str, imports: &'a Imports) -> BTreeSet<&'a str> {
    let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(module) = next.pop() {
        let new = imports[module].iter().filter(|other| seen.insert(other.as_str()));
        next.extend(new.map(String::as_str).collect::<Vec<_>>());
    }
    seen
}

/// Returns the groups of modules that import each other.
fn cycles(imports: &Imports) -> BTreeSet<Vec<&str>> {
    let reach: BTreeMap<&str, BTreeSet<&str>> =
        imports.keys().map(|module| (module.as_str(), reachable(module, imports))).collect();
    let cycle_of = |module: &&str| -> Vec<&str> {
        reach[module].iter().copied().filter(|other| reach[other].contains(module)).collect()
    };
    reach.keys().map(cycle_of).filter(|cycle| !cycle.is_empty()).collect()
}

/// Attributes each import to the two sibling modules that contain its ends, so that `a::b -> c::d`
/// becomes `a -> c`.
fn between_siblings(imports: &Imports) -> Imports {
    let mut lifted: Imports = imports.keys().map(|key| (key.clone(), BTreeSet::new())).collect();
    for (module, targets) in imports {
        for target in targets {
            let [from, to] = [module, target].map(|path| path.split("::").collect::<Vec<_>>());
            let fork = from.iter().zip(&to).position(|(from, to)| from != to);
            if let Some(fork) = fork.filter(|_| !module.is_empty()) {
                lifted.entry(from[..=fork].join("::")).or_default().insert(to[..=fork].join("::"));
            }
        }
    }
    lifted
}

fn file_cycles(imports: &Imports) -> Vec<String> {
    let spans_dirs = |cycle: &[&str]| {
        let dirs = cycle.iter().map(|module| module.rsplit_once("::").map(|(dir, _)| dir));
        dirs.collect::<BTreeSet<_>>().len() > 1
    };
    let forbidden = cycles(imports).into_iter().filter(|it| it.len() > 3 || spans_dirs(it));
    forbidden.map(|cycle| cycle.join(", ")).collect()
}

fn directory_cycles(imports: &Imports) -> Vec<String> {
    let is_dir = |module: &&str| imports.keys().any(|key| key.starts_with(&format!("{module}::")));
    let lifted = between_siblings(imports);
    let forbidden = cycles(&lifted).into_iter().filter(|it| it.iter().any(is_dir));
    forbidden.map(|cycle| cycle.join(", ")).collect()
}

#[test]
fn no_crate_has_an_import_cycle_between_directories() {
    let manifest = include_str!("../../../Cargo.toml");
    let (_, members) = manifest.split_once("members = [").expect("the workspace lists its crates");
    let members = members.split(']').next().expect("split yields at least one part");
    let mut found = Vec::new();
    for crate_dir in members.split('"').skip(1).step_by(2) {
        let imports = imports(crate_dir);
        // This guards against a parser that finds nothing. A single module has nothing to import.
        let has_imports = imports.values().any(|targets| !targets.is_empty());
        assert!(has_imports || imports.len() == 1, "no imports in {crate_dir}");
        let mut cycles = file_cycles(&imports);
        // In the core, a directory often holds both a state type and the handlers above it, such
        // as `api::fetch`, so its layers are defined between files.
        if !["core", "core/store", "core/wire"].contains(&crate_dir) {
            cycles.extend(directory_cycles(&imports));
        }
        found.extend(cycles.iter().map(|cycle| format!("{crate_dir}: {cycle}")));
    }
    assert!(found.is_empty(), "these modules import each other:\n{}", found.join("\n"));
}

#[test]
fn cycle_through_different_files_of_two_directories_is_found() {
    let edges =
        [("a", ""), ("a::x", "b::x"), ("a::y", ""), ("b", ""), ("b::x", ""), ("b::y", "a::y")];
    let targets = |to: &str| to.split_terminator(',').map(str::to_owned).collect();
    let imports = edges.iter().map(|(from, to)| ((*from).to_owned(), targets(to))).collect();
    assert_eq!(directory_cycles(&imports), ["a, b"]);
}

#[test]
fn use_tree_braces_are_expanded_to_paths() {
    let mut found = Vec::new();
    paths("", "crate::a::{self, b::{C, D}, e}", &mut found);
    assert_eq!(found, ["crate::a::self", "crate::a::b::C", "crate::a::b::D", "crate::a::e"]);
}
