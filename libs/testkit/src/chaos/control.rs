//! The control socket. It has its own thread, so that it answers even if the rest of the process hangs.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::command::ChaosCommand;
use super::disk::ChaosDisk;
use super::disk_faults::DiskFaults;

/// Longest command, in bytes.
const LINE_BYTES: u64 = 1024;

/// Commands on one connection.
const COMMANDS: usize = 1000;

/// Connections are served one at a time, and closed after this idle time.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Serves commands for `disk` at `socket`, which only its owner can use. Replaces the socket of an earlier process.
///
/// # Errors
/// If the socket can't be created.
pub fn serve(socket: &Path, disk: ChaosDisk) -> io::Result<()> {
    match fs::remove_file(socket) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(socket)?;
    fs::set_permissions(socket, fs::Permissions::from_mode(0o600))?;
    thread::Builder::new().name("chaos".to_owned()).spawn(move || {
        for connection in listener.incoming().flatten() {
            if let Err(error) = converse(connection, &disk) {
                tracing::warn!(%error, "a connection to the chaos socket failed");
            }
        }
    })?;
    Ok(())
}

fn converse(connection: UnixStream, disk: &ChaosDisk) -> io::Result<()> {
    connection.set_read_timeout(Some(TIMEOUT))?;
    connection.set_write_timeout(Some(TIMEOUT))?;
    let mut lines = BufReader::new(connection.try_clone()?);
    for _ in 0..COMMANDS {
        let mut line = String::new();
        if lines.by_ref().take(LINE_BYTES).read_line(&mut line)? == 0 {
            break;
        }
        let command = line.parse::<ChaosCommand>();
        let kills = matches!(command, Ok(ChaosCommand::PowerLoss(_)));
        let answer =
            match command.map_err(|error| error.to_string()).and_then(|command| carry_out(command, disk)) {
                Ok(text) => format!("ok {text}\n"),
                Err(text) => format!("error {text}\n"),
            };
        let answered = (&connection).write_all(answer.as_bytes());
        if kills {
            kill_self();
        }
        answered?;
    }
    Ok(())
}

fn carry_out(command: ChaosCommand, disk: &ChaosDisk) -> Result<String, String> {
    let change: Box<dyn FnOnce(&mut DiskFaults)> = match command {
        ChaosCommand::PowerLoss(seed) => {
            disk.hold_when_off();
            let loss =
                disk.power_loss(seed).map_err(|error| format!("the power loss is incomplete: {error}"))?;
            return Ok(format!("{} names, {} files, {} bytes lost", loss.names, loss.files, loss.bytes));
        }
        ChaosCommand::Status => {
            let (names, files) = disk.unsynced().map_err(|error| error.to_string())?;
            let faults = disk.faults();
            let struck = disk.struck();
            return Ok(format!("struck={struck} unsynced_names={names} held_files={files} {faults:?}"));
        }
        ChaosCommand::Full => Box::new(|faults| faults.full = true),
        ChaosCommand::NoInodes => Box::new(|faults| faults.no_inodes = true),
        ChaosCommand::Capacity(capacity) => Box::new(|faults| faults.capacity = Some(capacity)),
        ChaosCommand::FailReads(how) => Box::new(|faults| faults.read = Some(how)),
        ChaosCommand::FailWrites(how) => Box::new(|faults| faults.write = Some(how)),
        ChaosCommand::FailSyncs(how) => Box::new(|faults| faults.sync = Some(how)),
        ChaosCommand::SlowSync(pause) => Box::new(move |faults| faults.slow_sync = pause),
        ChaosCommand::ShortWrites => Box::new(|faults| faults.short_writes = true),
        ChaosCommand::Hang => Box::new(|faults| faults.hung = true),
        ChaosCommand::Heal => Box::new(|faults| *faults = DiskFaults::default()),
    };
    disk.set_faults(change);
    let faults = disk.faults();
    tracing::warn!(?faults, "an injected disk fault was changed");
    Ok(format!("{faults:?}"))
}

/// Nothing is closed or flushed, as in a power loss.
pub(super) fn kill_self() {
    let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
}
