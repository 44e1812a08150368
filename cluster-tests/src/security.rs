//! Replica sets with TLS and logins, set up with the command line as `docs/tls.md` describes.

use std::path::PathBuf;
use std::time::Duration;

use coffer_tls::ClientTls;

use crate::{Cluster, ClusterBuilder};

impl ClusterBuilder {
    /// As [`ClusterBuilder::start`], but TLS and logins are required. The harness is the operator, with the role `root`.
    ///
    /// # Errors
    /// If a step fails.
    pub async fn start_secured(self) -> anyhow::Result<Cluster> {
        let mut cluster = self.prepare_secured().await?;
        cluster.start_secured().await?;
        Ok(cluster)
    }

    /// Its first half: the members have certificates, but are not started.
    ///
    /// # Errors
    /// If a step fails.
    pub async fn prepare_secured(self) -> anyhow::Result<Cluster> {
        let builder = self.settings(|settings| {
            settings.text("tls.mode", "require").text("identity.mode", "require");
        });
        let mut cluster = builder.prepare().await?;
        cluster.make_certificates().await?;
        cluster.connect_with(Some("ca"), Some("operator"));
        Ok(cluster)
    }
}

impl Cluster {
    /// The second half of [`ClusterBuilder::start_secured`].
    ///
    /// # Errors
    /// If a step fails.
    pub async fn start_secured(&mut self) -> anyhow::Result<()> {
        self.start_all()?;
        self.wait_serving(Duration::from_secs(30)).await?;
        self.coffer(&["user", "grant", "CN=operator", "root"]).await?.succeeded().map(drop)
    }

    /// The file `name.pem` among its certificates.
    pub fn pem(&self, name: &str) -> String {
        format!("{}/certs/{name}.pem", self.folder().display())
    }

    /// Runs `coffer certs` on its certificates.
    ///
    /// # Errors
    /// If that fails.
    pub async fn certs(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let directory = format!("{}/certs", self.folder().display());
        self.coffer(&[&["certs", "--dir", &directory], arguments].concat()).await?.succeeded().map(drop)
    }

    /// Creates a CA and the certificates of the operator and the members, and configures them. Modes stay as they are.
    ///
    /// # Errors
    /// If a file can't be written.
    pub async fn make_certificates(&mut self) -> anyhow::Result<()> {
        self.certs(&["create-ca", &self.cluster_id]).await?;
        self.certs(&["create-client", "operator"]).await?;
        for id in self.ids() {
            self.certify(id).await?;
        }
        Ok(())
    }

    /// Creates the certificate of member `id`, and configures it.
    ///
    /// # Errors
    /// If a file can't be written.
    pub async fn certify(&mut self, id: u64) -> anyhow::Result<()> {
        self.certs(&["create-member", &id.to_string(), "127.0.0.1"]).await?;
        let [certificate, ca, crl] = [&format!("member-{id}"), "ca", "crl"].map(|name| self.pem(name));
        self.member_mut(id).tls = self.members()[0].tls.clone();
        self.member_mut(id).configure(|settings| {
            settings.text("tls.certificate", &certificate).text("tls.ca", &ca).text("tls.crl", &crl);
            settings.raw("identity.operators", r#"["CN=operator"]"#);
            settings.raw("identity.consoles", r#"["CN=coffer-admin"]"#);
        })
    }

    /// The names of the [files](Self::pem) that drivers, commands and the harness connect with from now on.
    pub fn connect_with(&mut self, ca: Option<&str>, certificate: Option<&str>) {
        let [ca, certificate] = [ca, certificate].map(|name| name.map(|name| PathBuf::from(self.pem(name))));
        for member in self.members_mut() {
            member.tls = ClientTls { ca: ca.clone(), certificate: certificate.clone() };
        }
    }
}
