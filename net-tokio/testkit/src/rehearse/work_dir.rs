//! The temporary working directory of a service.
//!
//! It starts empty, except for the paths that the commands name. Linking everything from the user's
//! directory would share the state of earlier manual runs with every run of the rehearsal.

use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};

use tempfile::TempDir;

/// The number of `..` components that a path may start with.
const PARENTS_MAX: usize = 8;
/// The extensions of programs. They are linked, because they find their modules from their real path.
const PROGRAM_EXTENSIONS: [&str; 12] =
    ["cjs", "dll", "jar", "java", "js", "mjs", "mts", "php", "py", "rb", "sh", "ts"];

/// A directory that is removed on drop.
pub(super) struct WorkDir {
    _root: TempDir,
    path: PathBuf,
    /// The directory to which the paths in the commands are relative.
    origin: PathBuf,
}

impl WorkDir {
    pub(super) fn new(origin: &Path) -> io::Result<Self> {
        let root = tempfile::Builder::new().prefix("verdict-rehearse-").tempdir()?;
        // The unusual names leave the parents free for the entries that `..` paths name.
        let path = (0..PARENTS_MAX).fold(root.path().to_owned(), |path, _| path.join("_"));
        std::fs::create_dir_all(&path)?;
        Ok(Self { _root: root, path, origin: origin.to_owned() })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Provides the relative paths in the words of a command that exist in the origin and not yet
    /// here. Directories and programs are linked. Other files are copied, so that a run cannot
    /// change them.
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
                if let Some(module) = part.split('.').next().filter(|_| follows_module_flag) {
                    self.provide_path(module)?;
                    self.provide_path(&format!("{module}.py"))?;
                }
                follows_module_flag = part == "-m";
            }
        }
        Ok(())
    }

    /// Provides the first named component of a path.
    fn provide_path(&self, path: &str) -> io::Result<()> {
        let mut entry = PathBuf::new();
        for component in Path::new(path).components().take(PARENTS_MAX) {
            match component {
                Component::CurDir => {}
                Component::ParentDir => entry.push(".."),
                Component::Normal(name) => return self.provide_entry(&entry.join(name)),
                Component::RootDir | Component::Prefix(_) => break,
            }
        }
        Ok(())
    }

    fn provide_entry(&self, entry: &Path) -> io::Result<()> {
        let (source, target) = (self.origin.join(entry), self.path.join(entry));
        let Ok(metadata) = source.metadata() else { return Ok(()) };
        if target.symlink_metadata().is_ok() {
            return Ok(());
        }
        let is_program = metadata.permissions().mode() & 0o111 != 0
            || source
                .extension()
                .is_some_and(|it| PROGRAM_EXTENSIONS.iter().any(|known| it == *known));
        if metadata.is_file() && !is_program {
            std::fs::copy(source, target).map(drop)
        } else {
            symlink(source, target)
        }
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
        let (project, work) = prepared(&["app/shop.db"], &["sqlite3 shop.db"]);
        std::fs::write(work.path().join("shop.db"), "changed").unwrap();
        drop(work);
        assert_eq!(
            std::fs::read_to_string(project.path().join("app/shop.db")).unwrap(),
            "original"
        );
    }

    #[test]
    fn removal_does_not_follow_links() {
        let (project, work) = prepared(&["app/target/A"], &["target"]);
        drop(work);
        assert!(project.path().join("app/target/A").exists());
    }
}
