//! Notices as plain-text email.

use std::error::Error;
use std::net::IpAddr;

use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};
use url::Host;

use super::Failure;
use crate::alerts::Notice;
use crate::config::{Config, SmtpSection, SmtpTls, read_line};
use crate::model::{Project, listed};

type Transport = AsyncSmtpTransport<Tokio1Executor>;

const OTHER_KEYS: &str = "If you meant to take the data away: each replica of a key opens it too, and former keys open \
                          older backups. Disable all of them.";

pub struct Mailer {
    transport: Transport,
    from: Mailbox,
}

impl Mailer {
    /// `host` is that of the console's URL.
    pub fn new(smtp: &SmtpSection, host: &str) -> Result<Self, String> {
        let builder = match smtp.tls {
            SmtpTls::Starttls => Transport::starttls_relay(&smtp.host),
            SmtpTls::Implicit => Transport::relay(&smtp.host),
            SmtpTls::Off => Ok(Transport::builder_dangerous(&smtp.host)),
        };
        let mut builder = builder.map_err(|error| format!("smtp.host: {error}"))?;
        builder = builder.hello_name(hello_name(smtp.hello_name.as_deref().unwrap_or(host))?);
        if let Some(port) = smtp.port {
            builder = builder.port(port);
        }
        match (&smtp.user, &smtp.password_file) {
            (None, None) => {}
            (Some(user), Some(file)) if smtp.tls != SmtpTls::Off => {
                builder = builder.credentials(Credentials::new(user.clone(), read_line(file)?));
            }
            _ => {
                return Err(
                    "a login at the SMTP server needs smtp.user, smtp.password_file and TLS".to_owned()
                );
            }
        }
        Ok(Self { transport: builder.build(), from: smtp.from.0.clone() })
    }

    pub async fn send(
        &self,
        config: &Config,
        project: &Project,
        notice: &Notice,
        to: &str,
    ) -> Result<(), Failure> {
        let alert = &notice.alert;
        let invalid = |error: &dyn std::fmt::Display| Failure::Permanent(error.to_string());
        let state = match (alert.resolved, alert.condition.critical) {
            (Some(_), _) => "Closed",
            (None, true) => "Critical",
            (None, false) => "Warning",
        };
        let place =
            listed([project.name.as_str(), alert.cluster_name()].into_iter().filter(|name| !name.is_empty()));
        // Mail programs decode `=?…?=` in a header, which would turn a name into other text.
        let subject = format!("[Coffer] {state}: {} ({place})", alert.condition.title()).replace("=?", "= ?");
        let message = Message::builder()
            .from(self.from.clone())
            .to(Mailbox::new(None, to.parse().map_err(|error| invalid(&error))?))
            // The same in every try, so that mail systems can drop a copy whose confirmation was lost.
            .message_id(Some(format!("<{}@{}>", notice.id, config.host())))
            .subject(subject)
            .header(ContentType::TEXT_PLAIN)
            .body(body(config, project, notice))
            .map_err(|error| invalid(&error))?;
        self.transport.send(message).await.map(drop).map_err(|error| {
            match error.is_permanent() && error.source().is_some_and(|reply| is_final(&reply.to_string())) {
                true => invalid(&error),
                false => Failure::temporary(error),
            }
        })
    }
}

/// A name, or an address literal (RFC 5321, 4.1.3).
fn hello_name(host: &str) -> Result<ClientId, String> {
    match (host.trim_matches(['[', ']']).parse(), Host::parse(host)) {
        (Ok(IpAddr::V4(address)), _) => Ok(ClientId::Ipv4(address)),
        (Ok(IpAddr::V6(address)), _) => Ok(ClientId::Ipv6(address)),
        (_, Ok(Host::Domain(name))) => Ok(ClientId::Domain(name)),
        _ => Err("smtp.hello_name must be a host name or an IP address".to_owned()),
    }
}

/// Whether the text of a reply says that the mailbox doesn't exist, or rejects this very message (RFC 3463, RFC 7505). The
/// reply code can't say that: 550 also stands for relay rules, quotas and senders, which people can correct.
fn is_final(reply: &str) -> bool {
    let status = reply.split_whitespace().next().unwrap_or_default();
    matches!(status, "5.1.1" | "5.1.2" | "5.1.3" | "5.1.6" | "5.1.10" | "5.2.3" | "5.3.4")
        || status.starts_with("5.6.")
}

fn body(config: &Config, project: &Project, Notice { alert, .. }: &Notice) -> String {
    let origin = config.origin();
    let condition = &alert.condition;
    let lead = match alert.resolved {
        Some(at) => format!("This alert was closed at {}: {}.", at.readable(), condition.title()),
        None => format!("{}.\n\nWhat to do first: {}", condition.title(), condition.advice()),
    };
    let help = if condition.help_code.is_empty() {
        String::new()
    } else {
        format!("{origin}/help/{}", condition.help_code)
    };
    let facts = [
        ("Project", project.name.clone()),
        ("Cluster", alert.cluster_name().to_owned()),
        ("Members", listed(condition.members())),
        ("Triggered", alert.created.readable()),
        ("Details", condition.text.clone()),
        ("Console", format!("{origin}/projects/{}/alerts/{}", project.id, alert.id)),
        ("Help", help),
    ];
    let facts =
        facts.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| format!("{name}: {value}\n"));
    let keys = match &alert.keys {
        Some(keys) => format!("\n{OTHER_KEYS}\n\n{}\n", keys.lines().join("\n")),
        None if alert.resolved.is_none() && condition.is_of_revocation() => format!("\n{OTHER_KEYS}\n"),
        None => String::new(),
    };
    format!("{lead}\n\n{}{keys}", facts.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_mailbox_or_a_rejected_message_is_final() {
        for reply in ["5.1.1 no such user", "5.1.10 null MX", "5.3.4 too big", "5.6.0 bad content"] {
            assert!(is_final(reply), "{reply}");
        }
        for reply in
            ["relay not permitted", "5.4.5 quota", "5.2.2 full", "5.1.8 sender", "5.7.1 see 5.1.1", ""]
        {
            assert!(!is_final(reply), "{reply}");
        }
    }

    #[test]
    fn the_greeting_is_a_name_or_an_address_literal() {
        for (host, greeting) in
            [("a.example.com", "a.example.com"), ("10.0.0.1", "[10.0.0.1]"), ("[::1]", "[IPv6:::1]")]
        {
            assert_eq!(hello_name(host).unwrap().to_string(), greeting);
        }
        assert!(["", "a b", "a\r\nQUIT"].iter().all(|host| hello_name(host).is_err()));
    }
}
