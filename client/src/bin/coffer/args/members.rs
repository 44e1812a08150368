//! The arguments that name members.

use clap::Args as ClapArgs;

/// One member, or all of them. The default depends on the command.
#[derive(Clone, Copy, Debug, Default, ClapArgs)]
pub struct Members {
    /// Select one member by its id.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub member: Option<u64>,
    /// Select every member.
    #[arg(long, conflicts_with = "member")]
    pub all: bool,
}

/// `coffer member replace`.
#[derive(Debug, ClapArgs)]
pub struct ReplaceMember {
    /// The id of the member to remove.
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub old: u64,
    /// The id of the new member, which must be greater than all ids that were ever used.
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub new_id: u64,
    /// The address at which clients and members reach the new member, as host:port.
    pub address: String,
    /// Skip the confirmation.
    #[arg(long)]
    pub yes: bool,
}

/// Parses `ID=HOST:PORT`. The driver checks the address.
pub(super) fn id_and_address(text: &str) -> Result<(u64, String), String> {
    let parsed = text.split_once('=').and_then(|(id, address)| Some((id.parse().ok()?, address.to_owned())));
    parsed.ok_or_else(|| "write a member's id and its address, such as 2=10.0.0.2:27101".to_owned())
}

/// Parses `NAME=VALUE`.
pub(super) fn tag(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE, such as region=eu-west-1")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}
