//! Checks the module layering of the core: no import cycle spans directories, and no cycle within a
//! directory has more than three files. A module may import its ancestors, because they define the
//! types that it adds methods to.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The modules that each module imports, by module path (`store::log::segment`).
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Collects the source of every module under a directory, excluding tests.
fn sources(dir: &Path, path: &[&str], found: &mut BTreeMap<String, String>) {
    for entry in std::fs::read_dir(dir).expect("the source directory exists") {
        let entry = entry.expect("readable").path();
        let name = entry.file_stem().and_then(|name| name.to_str()).expect("UTF-8");
        if name.contains("test") {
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
    for part in parts {
        let next = if known.is_empty() { part.to_owned() } else { format!("{known}::{part}") };
        if names.contains_key(&next) {
            known = next;
            continue;
        }
        let reexported = names[&known].get(part).and_then(|path| target(&known, path, names));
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

fn imports() -> Imports {
    let mut modules = BTreeMap::new();
    sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &[], &mut modules);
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

#[test]
fn core_modules_have_no_import_cycles_across_directories() {
    let imports = imports();
    assert!(imports.len() > 150, "too few modules found: {}", imports.len());
    let reach: BTreeMap<&str, BTreeSet<&str>> =
        imports.keys().map(|module| (module.as_str(), reachable(module, &imports))).collect();
    let dir = |module: &str| module.rsplit_once("::").map_or("", |(dir, _)| dir).to_owned();
    for (module, reached) in &reach {
        let cycle: Vec<&str> =
            reached.iter().copied().filter(|other| reach[other].contains(module)).collect();
        let dirs: BTreeSet<String> = cycle.iter().map(|module| dir(module)).collect();
        assert!(cycle.len() <= 3 && dirs.len() <= 1, "import cycle: {cycle:?}");
    }
}

#[test]
fn use_tree_braces_are_expanded_to_paths() {
    let mut found = Vec::new();
    paths("", "crate::a::{self, b::{C, D}, e}", &mut found);
    assert_eq!(found, ["crate::a::self", "crate::a::b::C", "crate::a::b::D", "crate::a::e"]);
}
