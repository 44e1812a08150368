//! `coffer certs`. It works on files, and needs no replica set.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use coffer_keyring::ClusterId;
use coffer_tls::{Authority, CA_FILE, CRL_FILE, Certificate, Holder, TlsError};
use serde_json::json;

use crate::args::{Certs, CertsCommand, Validity};
use crate::failure::Failure;
use crate::output::Output;
use crate::table::table;

const DAY: Duration = Duration::from_secs(24 * 3600);

impl From<TlsError> for Failure {
    fn from(error: TlsError) -> Self {
        Self::Refused(error.to_string())
    }
}

/// Runs it, and shows the certificates that it is about.
pub fn run(Certs { dir, command }: Certs, output: &mut Output) -> Result<(), Failure> {
    let until = |validity: Validity| validity.days.map(|days| SystemTime::now() + DAY * days);
    let files = match command {
        CertsCommand::CreateCa { cluster_id } => {
            let cluster = ClusterId::parse(&cluster_id).map_err(|error| Failure::Usage(error.to_string()))?;
            Authority::create(&dir, cluster.as_str())?;
            eprintln!(
                "coffer: keep {} away from the members: they don't need it",
                dir.join("ca.key").display()
            );
            vec![dir.join(CA_FILE)]
        }
        CertsCommand::CreateMember { id, hosts, validity } => {
            vec![Authority::open(&dir)?.issue(&Holder::Member { id, hosts }, until(validity))?]
        }
        CertsCommand::CreateClient { name, validity } => {
            vec![Authority::open(&dir)?.issue(&Holder::Client(name), until(validity))?]
        }
        CertsCommand::CreateWebsite { hosts, validity } => {
            vec![Authority::open(&dir)?.issue(&Holder::Website(hosts), until(validity))?]
        }
        CertsCommand::Renew { file, validity } => {
            Authority::open(&dir)?.renew(&file, until(validity))?;
            vec![file]
        }
        CertsCommand::Revoke { file } => {
            Authority::open(&dir)?.revoke(&file)?;
            let file = file.display().to_string();
            let list = dir.join(CRL_FILE).display().to_string();
            let text = format!("revoked {file}; copy {list} to tls.crl of every member");
            return Ok(output.print(text, &json!({ "revoked": file, "list": list }))?);
        }
        CertsCommand::Show { files } if files.is_empty() => all_in(&dir)?,
        CertsCommand::Show { files } => files,
    };
    show(&files, output)
}

fn all_in(dir: &Path) -> Result<Vec<PathBuf>, Failure> {
    let unreadable =
        |error| Failure::Usage(format!("can't read {}: {error}; name files, or use --dir", dir.display()));
    let mut files: Vec<_> = dir.read_dir().map_err(unreadable)?.flatten().map(|entry| entry.path()).collect();
    files.retain(|path| {
        path.extension().is_some_and(|extension| extension == "pem") && !path.ends_with(CRL_FILE)
    });
    files.sort();
    Ok(files)
}

fn show(files: &[PathBuf], output: &mut Output) -> Result<(), Failure> {
    let mut rows = table(&["FILE", "SUBJECT", "HOSTS", "VALID UNTIL", "DAYS LEFT"], &[4]);
    let mut json = Vec::new();
    let date = |time| humantime::format_rfc3339_seconds(time).to_string();
    for path in files {
        for certificate in Certificate::read(path)? {
            let Certificate { subject, issuer, serial, hosts, uri, not_before, not_after } = certificate;
            let file = path.display().to_string();
            let left = not_after.duration_since(SystemTime::now());
            let left =
                left.map_or("expired".to_owned(), |left| left.as_secs().div_ceil(DAY.as_secs()).to_string());
            rows.add_row([
                &file,
                &subject,
                &hosts.join(", ").escape_debug().to_string(),
                &date(not_after),
                &left,
            ]);
            json.push(json!({
                "file": file, "subject": subject, "issuer": issuer, "serial": hex::encode(serial), "hosts": hosts,
                "uri": uri, "not_before": date(not_before), "not_after": date(not_after),
            }));
        }
    }
    Ok(output.print(rows, &json!({ "certificates": json }))?)
}
