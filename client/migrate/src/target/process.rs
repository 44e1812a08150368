//! Distinguishes a process that has ended from one that is paused, if both ran on the same machine. The target can't.

use std::os::unix::fs::MetadataExt;
use std::{fmt, fs, io};

use serde::{Deserialize, Serialize};

/// A process of `coffer migrate`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Process {
    pid: i64,
    host: Option<String>,
    /// Processes for which it is equal see each other under the same ids. `None` without Linux's `/proc`.
    view: Option<String>,
}

impl Process {
    pub fn own() -> Self {
        let pid = std::process::id();
        let kernel =
            |name| Some(fs::read_to_string(format!("/proc/sys/kernel/{name}")).ok()?.trim().to_owned());
        let view = || {
            // A `/proc` that belongs to another namespace shows other ids.
            fs::read_link("/proc/self").ok().filter(|seen| *seen.as_os_str() == *pid.to_string())?;
            let namespace = fs::read_link("/proc/self/ns/pid").ok()?;
            let user = fs::metadata("/proc/self").ok()?.uid();
            Some(format!("{} {} {user}", kernel("random/boot_id")?, namespace.display()))
        };
        Self { pid: pid.into(), host: kernel("hostname"), view: view() }
    }

    /// Whether that is certain.
    pub fn has_ended(&self) -> bool {
        self.view.is_some()
            && self.view == Self::own().view
            && match fs::read_to_string(format!("/proc/{}/stat", self.pid)) {
                Ok(stat) => stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with('Z')),
                Err(error) => error.kind() == io::ErrorKind::NotFound,
            }
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {}", self.pid)?;
        self.host.iter().try_for_each(|host| write!(f, " on {host}"))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn only_a_process_of_this_machine_is_known_to_have_ended() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let process = Process { pid: child.id().into(), ..Process::own() };
        assert!(!process.has_ended());
        child.wait().unwrap();
        assert!(process.has_ended());
        assert!(!Process { view: Some("another machine".into()), ..process.clone() }.has_ended());
        assert!(!Process { view: None, ..process }.has_ended());
    }
}
