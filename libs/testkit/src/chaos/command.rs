//! Commands of the control socket, one per line.

use std::str::FromStr;
use std::time::Duration;

use super::disk_faults::{Capacity, Failing};

/// A longer delay would exceed every timeout.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// A command.
#[derive(Clone, Debug, PartialEq)]
pub enum ChaosCommand {
    /// `disk enospc`
    Full,
    /// `disk no-inodes`
    NoInodes,
    /// `disk capacity BYTES DIRECTORY`
    Capacity(Capacity),
    /// `disk eio read [PERCENT [PATH-PART]]`
    FailReads(Failing),
    /// `disk eio write [PERCENT [PATH-PART]]`
    FailWrites(Failing),
    /// `disk eio sync [PERCENT [PATH-PART]]`
    FailSyncs(Failing),
    /// `disk slow-sync MILLISECONDSms`
    SlowSync(Duration),
    /// `disk short-writes`
    ShortWrites,
    /// `disk hang`
    Hang,
    /// `disk heal`
    Heal,
    /// `power-loss SEED`
    PowerLoss(u64),
    /// `status`
    Status,
}

/// An invalid command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown command; use disk enospc | disk no-inodes | disk capacity BYTES DIRECTORY | disk eio read|write|sync [PERCENT [PATH-PART]] | disk slow-sync \
     50ms (60000ms at most) | disk short-writes | disk hang | disk heal | power-loss SEED | status"
)]
pub struct CommandError;

impl FromStr for ChaosCommand {
    type Err = CommandError;

    fn from_str(line: &str) -> Result<Self, CommandError> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["disk", "enospc"] => Ok(Self::Full),
            ["disk", "no-inodes"] => Ok(Self::NoInodes),
            ["disk", "capacity", bytes, dir] => Ok(Self::Capacity(Capacity {
                bytes: bytes.parse().map_err(|_| CommandError)?,
                dir: dir.into(),
            })),
            ["disk", "eio", "read", ref more @ ..] => failing(more).map(Self::FailReads),
            ["disk", "eio", "write", ref more @ ..] => failing(more).map(Self::FailWrites),
            ["disk", "eio", "sync", ref more @ ..] => failing(more).map(Self::FailSyncs),
            ["disk", "slow-sync", pause] => {
                let millis = pause.strip_suffix("ms").and_then(|millis| millis.parse().ok());
                let pause = millis.map(Duration::from_millis).filter(|pause| *pause <= MAX_PAUSE);
                pause.map(Self::SlowSync).ok_or(CommandError)
            }
            ["disk", "short-writes"] => Ok(Self::ShortWrites),
            ["disk", "hang"] => Ok(Self::Hang),
            ["disk", "heal"] => Ok(Self::Heal),
            ["power-loss", seed] => seed.parse().map(Self::PowerLoss).map_err(|_| CommandError),
            ["status"] => Ok(Self::Status),
            _ => Err(CommandError),
        }
    }
}

fn failing(words: &[&str]) -> Result<Failing, CommandError> {
    let (percent, path_contains) = match words {
        [] => ("100", ""),
        [percent] => (*percent, ""),
        [percent, part] => (*percent, *part),
        _ => return Err(CommandError),
    };
    let percent = percent.parse().ok().filter(|percent| *percent <= 100).ok_or(CommandError)?;
    Ok(Failing { percent, path_contains: path_contains.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read_and_nothing_else_is() {
        let failing = |percent, part: &str| Failing { percent, path_contains: part.to_owned() };
        for (line, command) in [
            ("disk enospc", ChaosCommand::Full),
            ("disk no-inodes", ChaosCommand::NoInodes),
            ("disk eio read", ChaosCommand::FailReads(failing(100, ""))),
            ("disk eio write 50", ChaosCommand::FailWrites(failing(50, ""))),
            ("disk eio sync 1 raft/", ChaosCommand::FailSyncs(failing(1, "raft/"))),
            ("disk slow-sync 50ms", ChaosCommand::SlowSync(Duration::from_millis(50))),
            ("disk short-writes\n", ChaosCommand::ShortWrites),
            ("disk hang", ChaosCommand::Hang),
            (" disk  heal ", ChaosCommand::Heal),
            ("power-loss 18446744073709551615", ChaosCommand::PowerLoss(u64::MAX)),
            ("status", ChaosCommand::Status),
        ] {
            assert_eq!(line.parse(), Ok(command), "{line}");
        }
        for line in [
            "",
            "disk",
            "disk eio",
            "disk eio read 101",
            "disk slow-sync 1h",
            "disk slow-sync 60001ms",
            "power-loss",
            "power-loss -1",
            "disk enospc now",
        ] {
            assert_eq!(line.parse::<ChaosCommand>(), Err(CommandError), "{line}");
        }
    }
}
