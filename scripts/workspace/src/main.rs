//! `coffer-api-check`: keeps the promise that programs which use a released `coffer-client` still compile.
//!
//! `make api` runs it. `client/released-api.txt` lists what was released.

mod breaks;
mod listing;
#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

use anyhow::{Context, Result, bail};

const USAGE: &str = "usage: coffer-api-check check|record LISTING DRIVER.json [RE-EXPORTED.json]...";

const HEADER: &str = "# The released API of coffer-client. `make verify` checks it; `make record-api` extends it at a release.\n";

fn main() -> Result<ExitCode> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [action, file, driver, others @ ..] = &arguments[..] else { bail!(USAGE) };
    if !["check", "record"].contains(&action.as_str()) {
        bail!(USAGE);
    }
    let items = listing::with_reexports(Path::new(driver), others)?;
    let released = fs::read_to_string(file).with_context(|| format!("can't read {file}"))?;
    let released = released.lines().filter(|line| !line.starts_with("# ")).collect();
    let breaks = breaks::find(&released, &items);
    for found in &breaks {
        eprintln!("{found}");
    }
    if !breaks.is_empty() {
        eprintln!(
            "these changes break programs that use the driver: see \"The driver's API\" in CONTRIBUTING.md"
        );
        return Ok(ExitCode::FAILURE);
    }
    if action == "record" {
        let lines = listing::lines(&items).into_iter().flat_map(|line| [line, "\n"]);
        fs::write(file, [HEADER].into_iter().chain(lines).collect::<String>())?;
    }
    writeln!(io::stdout(), "passed: the driver has all {} items of its released API", released.len())?;
    Ok(ExitCode::SUCCESS)
}
