//! Finds the programs to test.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};

/// The programs that a test starts.
#[derive(Clone, Debug)]
pub struct Binaries {
    /// The daemon.
    pub cofferd: PathBuf,
    /// The command line.
    pub coffer: PathBuf,
}

impl Binaries {
    /// Finds the programs in the directory in `COFFER_BIN_DIR`, else next to the running program, else in its parent
    /// directory (the target directory of a test).
    ///
    /// # Errors
    /// If one is missing, with the command that builds it.
    pub fn find() -> anyhow::Result<Self> {
        if let Some(dir) = std::env::var_os("COFFER_BIN_DIR") {
            return Self::in_dir(Path::new(&dir));
        }
        let program = std::env::current_exe().context("the path of the running program")?;
        let mut folders = program.ancestors().skip(1).take(2);
        let of_members = folders.clone().find(|folder| folder.join("cofferd").is_file());
        // target/debug/deps/the_test-0123456789abcdef: missing programs are reported for the target directory.
        let dir =
            of_members.or_else(|| folders.nth(1)).context("the running program has no parent directory")?;
        Self::in_dir(dir)
    }

    /// The programs in a directory.
    ///
    /// # Errors
    /// If one is missing.
    pub fn in_dir(dir: &Path) -> anyhow::Result<Self> {
        let program = |name: &str| {
            let path = dir.join(name);
            if !path.is_file() {
                bail!(
                    "{} does not exist: run `make chaos` first (or set COFFER_BIN_DIR to the directory of \
                     the programs)",
                    path.display()
                );
            }
            Ok(path)
        };
        Ok(Self { cofferd: program("cofferd")?, coffer: program("coffer")? })
    }

    /// Whether the daemon is a chaos build, whose disk can fail.
    pub fn is_chaos_build(&self) -> bool {
        let version = Command::new(&self.cofferd).arg("--version").output();
        version.is_ok_and(|version| String::from_utf8_lossy(&version.stdout).contains("chaos build"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_programs_are_named_with_the_remedy() {
        let empty = tempfile::tempdir().unwrap();
        let error = Binaries::in_dir(empty.path()).unwrap_err().to_string();
        assert!(error.contains("cofferd") && error.contains("make chaos"), "{error}");

        std::fs::write(empty.path().join("cofferd"), "").unwrap();
        let error = Binaries::in_dir(empty.path()).unwrap_err().to_string();
        assert!(error.contains("/coffer does not exist"), "{error}");

        std::fs::write(empty.path().join("coffer"), "").unwrap();
        let binaries = Binaries::in_dir(empty.path()).unwrap();
        assert_eq!(binaries.cofferd, empty.path().join("cofferd"));
        assert!(!binaries.is_chaos_build());
    }
}
