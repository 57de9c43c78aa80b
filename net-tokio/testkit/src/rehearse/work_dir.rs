//! The temporary working directory of a service.
//!
//! It starts empty, except for the paths that the commands name. Linking everything from the user's
//! directory would share the state of earlier manual runs with every run of the rehearsal.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use tempfile::TempDir;

/// The number of `..` components that a path may start with.
const PARENTS_MAX: usize = 8;
/// The extensions of programs. They are linked, because they find their modules from their real path.
const PROGRAM_EXTENSIONS: [&str; 12] =
    ["cjs", "dll", "jar", "java", "js", "mjs", "mts", "php", "py", "rb", "sh", "ts"];

/// The programs that run a script from `package.json`, and the paths that they use without naming them.
const PACKAGE_RUNNERS: [&str; 5] = ["bun", "npm", "npx", "pnpm", "yarn"];
const PACKAGE_FILES: [&str; 4] = ["index.js", "node_modules", "server.js", "tsconfig.json"];

/// A directory is linked if a copy would have more bytes than this. An entry counts as at least
/// `ENTRY_COST`, which limits a copy to 1,024 entries.
const COPY_BUDGET: u64 = 64 << 20;
const ENTRY_COST: u64 = 64 << 10;

/// A directory that is removed on drop.
pub(super) struct WorkDir {
    _root: TempDir,
    path: PathBuf,
    /// The directory to which the paths in the commands are relative.
    origin: PathBuf,
    /// The paths that have been provided. A file that the run has since deleted must stay deleted.
    provided: Mutex<BTreeSet<String>>,
}

impl WorkDir {
    pub(super) fn new(origin: &Path) -> io::Result<Self> {
        let root = tempfile::Builder::new().prefix("verdict-rehearse-").tempdir()?;
        // The unusual names leave the parents free for the entries that `..` paths name.
        let path = (0..PARENTS_MAX).fold(root.path().to_owned(), |path, _| path.join("_"));
        std::fs::create_dir_all(&path)?;
        Ok(Self { _root: root, path, origin: origin.to_owned(), provided: Mutex::default() })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Provides the relative paths in the words of a command that exist in the origin and not yet
    /// here. Programs and large directories are linked. The rest is copied, so that a run cannot
    /// change it.
    pub(super) fn provide<'a>(
        &self,
        words: impl IntoIterator<Item = &'a String>,
    ) -> io::Result<()> {
        let is_separator =
            |character: char| character.is_whitespace() || ":=,;&|<>()'\"`@".contains(character);
        let mut follows_module_flag = false;
        for word in words {
            self.provide_path(word)?;
            for part in word.split(is_separator).filter(|part| !part.is_empty()) {
                self.provide_path(part)?;
                // `python -m shop.main` needs `shop` or `shop.py`.
                if follows_module_flag {
                    self.provide_module(part)?;
                }
                if PACKAGE_RUNNERS.contains(&part) {
                    self.provide_package()?;
                }
                follows_module_flag = part == "-m";
            }
            // `uvicorn shop.main:app` needs the same.
            for (path, _) in word.split_whitespace().filter_map(|part| part.split_once(':')) {
                self.provide_module(path)?;
            }
        }
        Ok(())
    }

    /// Provides the top-level package or file of a Python module.
    fn provide_module(&self, module: &str) -> io::Result<()> {
        let top = module.split('.').next().unwrap_or_default();
        self.provide_path(top)?;
        self.provide_path(&format!("{top}.py"))
    }

    /// Provides a Node.js package with the paths that its scripts name.
    fn provide_package(&self) -> io::Result<()> {
        if self.path.join("package.json").exists() {
            return Ok(());
        }
        let Ok(manifest) = std::fs::read(self.origin.join("package.json")) else { return Ok(()) };
        std::fs::write(self.path.join("package.json"), &manifest)?;
        // The package manager reports an invalid manifest.
        let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap_or_default();
        let scripts = manifest["scripts"].as_object().into_iter().flat_map(|it| it.values());
        let named = scripts.chain([&manifest["main"]]).filter_map(|it| it.as_str());
        let words: Vec<String> = named.chain(PACKAGE_FILES).map(str::to_owned).collect();
        self.provide(&words)
    }

    /// Provides a path. A program may need the files around it, so its top directory is linked.
    /// For other paths, only the named file or directory is provided.
    fn provide_path(&self, path: &str) -> io::Result<()> {
        let is_new =
            self.provided.lock().unwrap_or_else(PoisonError::into_inner).insert(path.to_owned());
        if !is_new {
            return Ok(());
        }
        let names_program = is_program(&self.origin.join(path));
        let mut components = Path::new(path).components().peekable();
        let mut entry = PathBuf::new();
        let mut parents = 0;
        while let Some(component) = components.next() {
            match component {
                Component::CurDir => continue,
                Component::ParentDir if parents < PARENTS_MAX => {
                    parents += 1;
                    entry.push("..");
                    continue;
                }
                Component::Normal(name) => entry.push(name),
                _ => break,
            }
            let source = self.origin.join(&entry);
            let target = self.path.join(&entry);
            let is_pattern =
                |next: &Component<'_>| next.as_os_str().to_string_lossy().contains(['*', '?']);
            if !source.exists() || target.is_symlink() {
                break;
            } else if !source.is_dir() || components.peek().is_none_or(is_pattern) {
                return copy_or_link(&source, &target, is_small(&source, &mut { COPY_BUDGET }));
            } else if names_program && !target.exists() {
                return symlink(source, target);
            }
            std::fs::create_dir_all(target)?;
        }
        Ok(())
    }
}

fn is_program(path: &Path) -> bool {
    let has_extension =
        path.extension().is_some_and(|it| PROGRAM_EXTENSIONS.iter().any(|known| it == *known));
    path.metadata()
        .is_ok_and(|it| it.is_file() && (has_extension || it.permissions().mode() & 0o111 != 0))
}

/// Subtracts the cost of copying a tree from the budget. Returns false if that is not enough.
fn is_small(path: &Path, budget: &mut u64) -> bool {
    let bytes = path
        .metadata()
        .ok()
        .filter(|it| it.is_file() && !is_program(path))
        .map_or(0, |it| it.len());
    let Some(rest) = budget.checked_sub(bytes.max(ENTRY_COST)) else { return false };
    *budget = rest;
    path.read_dir().into_iter().flatten().flatten().all(|entry| is_small(&entry.path(), budget))
}

/// Adds what `target` lacks of `source`.
fn copy_or_link(source: &Path, target: &Path, copies_directories: bool) -> io::Result<()> {
    if target.is_symlink() || target.is_file() {
        Ok(())
    } else if source.is_dir() && (copies_directories || target.is_dir()) {
        std::fs::create_dir_all(target)?;
        source.read_dir()?.try_for_each(|entry| {
            let entry = entry?;
            copy_or_link(&entry.path(), &target.join(entry.file_name()), copies_directories)
        })
    } else if source.is_file() && !is_program(source) {
        std::fs::copy(source, target).map(drop)
    } else {
        symlink(source, target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a project with these files, and a working directory for this command in `app`.
    fn prepared(files: &[&str], command: &[&str]) -> (TempDir, WorkDir) {
        let project = tempfile::tempdir().unwrap();
        for file in files.iter().map(|file| project.path().join(file)) {
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, "original").unwrap();
        }
        let work = WorkDir::new(&project.path().join("app")).unwrap();
        work.provide(&command.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>()).unwrap();
        (project, work)
    }

    #[test]
    fn paths_in_a_command_exist_and_other_files_do_not() {
        let files = [
            "app/target/classes/A",
            "app/a b.yml",
            "app/shop/main.py",
            "app/c.toml",
            "lib/x.jar",
            "app/shop.db",
        ];
        let command = [
            "java",
            "-cp",
            "./target/classes:../lib/*",
            "a b.yml",
            "python -m shop.main --config=c.toml",
        ];
        let (_project, work) = prepared(&files, &command);
        let exists =
            ["target/classes/A", "a b.yml", "shop/main.py", "c.toml", "../lib/x.jar", "shop.db"]
                .map(|path| work.path().join(path).exists());
        assert_eq!(exists, [true, true, true, true, true, false]);
    }

    #[test]
    fn run_does_not_change_a_data_file_of_the_user() {
        let files = ["shop.db", "data/shop.db", "state/0/log", "cache/a"];
        let in_project = files.map(|file| format!("app/{file}"));
        let command = ["sqlite3 shop.db", "DB=data/shop.db", "--state=state", "rm cache/*"];
        let (project, work) = prepared(&in_project.each_ref().map(String::as_str), &command);
        for file in files {
            assert!(work.path().join(file).exists(), "{file}");
            std::fs::write(work.path().join(file), "changed").unwrap();
            assert_eq!(
                std::fs::read_to_string(project.path().join("app").join(file)).unwrap(),
                "original"
            );
        }
    }

    #[test]
    fn file_that_the_setup_command_deleted_is_not_provided_again() {
        let (_project, work) = prepared(&["app/data/shop.db"], &["rm data/shop.db"]);
        std::fs::remove_file(work.path().join("data/shop.db")).unwrap();
        work.provide([&"data/shop.db".to_owned()]).unwrap();
        assert!(!work.path().join("data/shop.db").exists());
    }

    #[test]
    fn removal_does_not_follow_links() {
        let (project, work) = prepared(&["app/target/A", "app/target/a.jar"], &["target/a.jar"]);
        drop(work);
        assert!(project.path().join("app/target/A").exists());
    }
}
