//! Credentials and passwords. A password is never an argument, which other users of the machine could see.

use std::env;
use std::io::{self, IsTerminal};
use std::path::Path;

use coffer_client::Credentials;

use crate::args::LoginOptions;
use crate::failure::Failure;
use crate::input::read_argument;

/// The credentials that the options name.
///
/// # Errors
/// There is a user without a password.
pub fn credentials(options: &LoginOptions) -> Result<Credentials, Failure> {
    let mut credentials = if options.tls { Credentials::default().tls() } else { Credentials::default() };
    if let Some(path) = &options.ca_file {
        credentials = credentials.ca_file(path);
    }
    if let Some(path) = &options.certificate_file {
        credentials = credentials.certificate_file(path);
    }
    let Some(user) = options.user.as_ref().filter(|user| !user.is_empty()) else { return Ok(credentials) };
    Ok(credentials.password(&options.auth_db, user, &password(user, options.password_file.as_deref(), "")?))
}

/// The password of `user`. `prefix` is what its option and its variable have before `password`.
///
/// # Errors
/// There is none.
pub fn password(user: &str, file: Option<&Path>, prefix: &str) -> Result<String, Failure> {
    let variable = format!("COFFER_{}PASSWORD", prefix.to_uppercase().replace('-', "_"));
    stored(file, &variable)?.map_or_else(
        || ask(&format!("Password of {user}: "), &format!("--{prefix}password-file or {variable}")),
        Ok,
    )
}

/// The new password of `user`; at a terminal it is asked for twice.
///
/// # Errors
/// There is none, or the two differ.
pub fn new_password(file: Option<&Path>, user: &str) -> Result<String, Failure> {
    const OTHERWISE: &str = "--new-password-file or COFFER_NEW_PASSWORD";
    if let Some(password) = stored(file, "COFFER_NEW_PASSWORD")? {
        return Ok(password);
    }
    let password = ask(&format!("New password of {user}: "), OTHERWISE)?;
    if ask("Repeat it: ", OTHERWISE)? != password {
        return Err(Failure::Usage("the passwords differ; nothing was changed".into()));
    }
    Ok(password)
}

fn stored(file: Option<&Path>, variable: &str) -> Result<Option<String>, Failure> {
    let Some(file) = file else { return Ok(env::var(variable).ok()) };
    let text = read_argument("the password", &format!("@{}", file.display()))?;
    match text.split(['\r', '\n']).filter(|line| !line.trim().is_empty()).collect::<Vec<_>>()[..] {
        [password] => Ok(Some(password.to_owned())),
        _ => Err(Failure::Usage(format!("{} must contain one line: the password", file.display()))),
    }
}

fn ask(prompt: &str, otherwise: &str) -> Result<String, Failure> {
    let missing = || Failure::Usage(format!("there is no terminal to ask for the password: use {otherwise}"));
    if !io::stdin().is_terminal() && !io::stderr().is_terminal() {
        return Err(missing());
    }
    rpassword::prompt_password(prompt).map_err(|_| missing())
}
