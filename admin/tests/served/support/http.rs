//! Calls the API and the console.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use coffer_cluster_tests::wait_for;
use coffer_tls::ClientTls;
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;

use super::{PASSWORD, TIMEOUT, text};

#[derive(Clone)]
pub struct Caller {
    port: u16,
    pub ca: PathBuf,
    headers: http::HeaderMap,
}

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    headers: http::HeaderMap,
    pub text: String,
}

impl Reply {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_default()
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    /// The status and the error code.
    pub fn outcome(&self) -> String {
        format!("{} {}", self.status, self.json()["errorCode"].as_str().unwrap_or_default()).trim().to_owned()
    }

    pub fn between(&self, start: &str, end: char) -> Result<String> {
        let (_, rest) =
            self.text.split_once(start).with_context(|| format!("no {start} in {}", self.text))?;
        Ok(rest.split(end).take(1).collect())
    }
}

impl Caller {
    pub fn new(port: u16, ca: PathBuf) -> Self {
        let caller = Self { port, ca, headers: http::HeaderMap::new() };
        caller
            .with("host", &format!("localhost:{port}"))
            .with("origin", &caller.origin())
            .with("content-type", "application/json")
    }

    pub fn origin(&self) -> String {
        format!("https://localhost:{}", self.port)
    }

    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut caller = self.clone();
        caller.headers.insert(name, value.parse().unwrap());
        caller
    }

    /// Paths of organizations and projects are those of v2.
    pub async fn send(&self, method: &str, path: &str, body: impl ToString) -> Result<Reply> {
        let prefix =
            if path.starts_with("/groups") || path.starts_with("/orgs") { "/api/atlas/v2" } else { "" };
        let mut request =
            http::Request::builder().method(method).uri(format!("{prefix}{path}")).body(body.to_string())?;
        request.headers_mut().clone_from(&self.headers);
        let stream = TcpStream::connect(("127.0.0.1", self.port)).await?;
        stream.set_nodelay(true)?;
        let stream = ClientTls { ca: Some(self.ca.clone()), certificate: None }
            .connect("localhost", stream, "http/1.1")
            .await?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok(Reply {
            status: head.status.as_u16(),
            headers: head.headers,
            text: String::from_utf8(body.collect().await?.to_bytes().into())?,
        })
    }

    pub async fn get(&self, path: &str) -> Result<Reply> {
        self.send("GET", path, "").await
    }

    pub async fn ok(&self, method: &str, path: &str, body: Value) -> Result<Value> {
        let reply = self.send(method, path, body).await?;
        ensure!(reply.status < 300, "{method} {path}: {}", reply.text);
        Ok(reply.json())
    }

    pub async fn until(&self, path: &str, holds: impl Fn(&Reply) -> bool) -> Result<Reply> {
        let look = async || match self.get(path).await {
            Ok(reply) if holds(&reply) => Ok(reply),
            other => Err(format!("{:?}", other.map(|reply| reply.text))),
        };
        wait_for(path, TIMEOUT, look).await
    }

    pub async fn post(&self, path: &str, fields: &[(&str, &str)]) -> Result<Reply> {
        let body = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        self.with("content-type", "application/x-www-form-urlencoded").send("POST", path, body).await
    }

    /// Sends a form of the console with the session's token, and follows its redirect.
    pub async fn submit(&self, path: &str, fields: &[(&str, &str)]) -> Result<Reply> {
        let token = self.get("/profile").await?.between(r#"name="token" value=""#, '"')?;
        let reply = self.post(path, &[fields, &[("token", &token)]].concat()).await?;
        if reply.status == 303 { self.get(reply.header("location")).await } else { Ok(reply) }
    }

    pub async fn as_person(&self, email: &str) -> Result<Self> {
        let reply = self.post("/login", &[("email", email), ("password", PASSWORD)]).await?;
        ensure!(reply.status == 303, "{}", reply.text);
        Ok(self.with("cookie", reply.header("set-cookie")))
    }

    /// Calls an OAuth endpoint as the service account that was just `created`.
    pub async fn oauth(&self, endpoint: &str, created: &Value, field: (&str, &str)) -> Result<Reply> {
        let id = text(&created["clientId"]);
        let secret = text(&created["secrets"][0]["secret"]);
        self.post(&format!("/api/oauth/{endpoint}"), &[("client_id", &id), ("client_secret", &secret), field])
            .await
    }

    pub async fn as_service(&self, created: &Value) -> Result<Self> {
        let reply = self.oauth("token", created, ("grant_type", "client_credentials")).await?;
        Ok(self.with("authorization", &format!("Bearer {}", text(&reply.json()["access_token"]))))
    }

    pub fn token(&self) -> &str {
        self.headers["authorization"].to_str().unwrap().trim_start_matches("Bearer ")
    }
}
