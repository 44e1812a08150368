//! One HTTP request to a key service, a login service or an object store, and its answer.

use base64::Engine;
use bytes::Bytes;
use coffer_keyring::kms::{Cause, KmsError};
use http::{HeaderMap, Method};
use http_body_util::BodyExt;
use serde_json::Value;
use zeroize::Zeroizing;

use crate::network::{Endpoint, Network, failed};

/// The longest answer of a key service. Vault lists every version of a key, in some 20 bytes each.
const MAX_ANSWER: usize = 256 << 10;

/// Most characters of a service's own words in an error, so that the advice after the words is not cut.
const MAX_WORDS: usize = 280;

#[derive(Clone)]
pub(crate) struct Request {
    endpoint: Endpoint,
    method: Method,
    path: String,
    headers: Vec<(&'static str, Zeroizing<String>)>,
    body: Zeroizing<String>,
    /// The texts to remove from an error, which may quote the request.
    secrets: Vec<Zeroizing<String>>,
    /// Set for a request to an object store, whose bodies are large and need not be JSON.
    transfer: Option<Transfer>,
}

/// The bytes that a request to an object store sends and accepts.
#[derive(Clone)]
struct Transfer {
    /// The parts of the request's body.
    upload: Vec<Bytes>,
    /// The length after which the rest of the answer is not read.
    download_limit: usize,
}

/// A response with any status. An answer can contain a key, so this type has no `Debug`.
pub(crate) struct Answer {
    pub(crate) status: u16,
    /// `Null` if the body is not JSON, or if the body is the successful answer of an object store.
    pub(crate) body: Value,
    /// The id under which the service's audit trail has the request.
    pub(crate) request_id: Option<String>,
    pub(crate) headers: HeaderMap,
    /// The body as an object store sent it. Empty for other services.
    pub(crate) download: Bytes,
}

impl Request {
    pub(crate) fn get(endpoint: &Endpoint, path: String) -> Self {
        let (headers, body, secrets) = Default::default();
        Self { endpoint: endpoint.clone(), method: Method::GET, path, headers, body, secrets, transfer: None }
    }

    /// A request to an object store. `upload` has the parts of the body. Reading stops soon after `download_limit` bytes.
    pub(crate) fn transfer(
        method: Method,
        endpoint: &Endpoint,
        path: String,
        upload: Vec<Bytes>,
        download_limit: usize,
    ) -> Self {
        Self { method, transfer: Some(Transfer { upload, download_limit }), ..Self::get(endpoint, path) }
    }

    pub(crate) fn post(endpoint: &Endpoint, path: String, body: &Value) -> Self {
        Self { method: Method::POST, body: body.to_string().into(), ..Self::get(endpoint, path) }
            .header("content-type", "application/json")
    }

    pub(crate) fn post_form(endpoint: &Endpoint, path: String, fields: &[(&str, &str)]) -> Self {
        Self { method: Method::POST, body: form(fields).into(), ..Self::get(endpoint, path) }
            .header("content-type", "application/x-www-form-urlencoded")
    }

    pub(crate) fn header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned().into()));
        self
    }

    pub(crate) fn bearer(self, token: &str) -> Self {
        self.header("authorization", &Zeroizing::new(format!("Bearer {token}"))).secret(token)
    }

    /// Marks `text` as a part of the request that no error may contain.
    pub(crate) fn secret(mut self, text: &str) -> Self {
        self.secrets.extend((!text.is_empty()).then(|| text.to_owned().into()));
        self
    }

    /// Sends the request. Every status counts as an answer; an error means that no answer came.
    pub(crate) async fn send(&self, network: Network) -> Result<Answer, KmsError> {
        network.limit(&self.endpoint, self.exchange(network)).await
    }

    async fn exchange(&self, network: Network) -> Result<Answer, KmsError> {
        let server = &self.endpoint.server;
        let (head, mut body) = network.send(&self.endpoint, &self.path, self.build()?).await?.into_parts();
        let transfer = self.transfer.as_ref().filter(|_| head.status.is_success());
        let limit = transfer.map_or(MAX_ANSWER, |transfer| transfer.download_limit);
        let mut bytes = Zeroizing::new(Vec::new());
        while bytes.len() <= limit
            && let Some(frame) = body.frame().await
        {
            if let Some(data) = frame.map_err(|error| failed(server, &error))?.data_ref() {
                bytes.extend_from_slice(data);
            }
        }
        if transfer.is_none() && bytes.len() > limit {
            return Err(Cause::ServiceFailed.error(format!("{server} sent more than {MAX_ANSWER} bytes")));
        }
        Ok(self.answer(head, bytes))
    }

    fn build(&self) -> Result<http::Request<Vec<u8>>, KmsError> {
        let mut request = http::Request::builder().method(&self.method).header("connection", "close");
        let body = match &self.transfer {
            Some(transfer) => transfer.upload.concat(),
            None => {
                request = request.header("accept", "application/json");
                self.body.as_bytes().to_vec()
            }
        };
        for (name, value) in &self.headers {
            request = request.header(*name, value.as_str());
        }
        request
            .body(body)
            .map_err(|_| Cause::LoginFailed.error("the token has characters that no header can carry"))
    }

    fn answer(&self, head: http::response::Parts, mut bytes: Zeroizing<Vec<u8>>) -> Answer {
        let is_success = head.status.is_success();
        let mut body = Value::Null;
        if self.transfer.is_none() || !is_success {
            body = serde_json::from_slice(&bytes).unwrap_or_default();
        }
        if !is_success {
            self.remove_secrets(&mut body);
        }
        let download = match self.transfer {
            None => Bytes::new(),
            Some(_) if is_success => std::mem::take(&mut *bytes).into(),
            Some(_) => self.without_secrets(&String::from_utf8_lossy(&bytes)).into(),
        };
        let id = head
            .headers
            .get("x-ms-request-id")
            .and_then(|id| id.to_str().ok())
            .or(body["request_id"].as_str());
        let is_id = |id: &&str| id.len() <= 64 && id.bytes().all(|c| c.is_ascii_hexdigit() || c == b'-');
        let request_id = id.filter(is_id).map(str::to_owned);
        Answer { status: head.status.as_u16(), request_id, body, headers: head.headers, download }
    }

    fn without_secrets(&self, text: &str) -> String {
        self.secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret.as_str(), "…"))
    }

    fn remove_secrets(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.without_secrets(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.remove_secrets(item)),
            Value::Object(fields) => fields.values_mut().for_each(|item| self.remove_secrets(item)),
            _ => {}
        }
    }
}

impl Answer {
    /// The value of a header; empty if the answer lacks the header.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// The text at a JSON pointer; empty if there is none.
    pub(crate) fn text(&self, pointer: &str) -> &str {
        self.body.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    /// The bytes that are encoded at a JSON pointer.
    pub(crate) fn bytes(
        &self,
        pointer: &str,
        encoding: &impl Engine,
    ) -> Result<Zeroizing<Vec<u8>>, KmsError> {
        let bytes = encoding.decode(self.text(pointer)).ok().filter(|bytes| !bytes.is_empty());
        bytes.map(Zeroizing::new).ok_or_else(|| self.lacks(pointer))
    }

    /// The error for a success without what was asked for, such as the page of a proxy.
    pub(crate) fn lacks(&self, pointer: &str) -> KmsError {
        Cause::ServiceFailed
            .error(format!("the answer has no valid {pointer}: is this the service's address?"))
    }

    /// An error with the service's `words`, followed by `advice` if there is any.
    pub(crate) fn error(&self, cause: Cause, words: &str, advice: &str) -> KmsError {
        let (cause, advice) = match self.status {
            429 => (Cause::RateLimited, ""),
            300..400 => {
                (Cause::ServiceFailed, "redirects are not followed: use the address of the active server")
            }
            _ => (cause, advice),
        };
        let parts =
            [format!("HTTP {} {}", self.status, one_line(words)).trim_end().to_owned(), advice.to_owned()];
        let message = parts.join("; ").trim_end_matches("; ").to_owned();
        KmsError { request_id: self.request_id.clone(), ..cause.error(message) }
    }
}

/// A service's words, fit for a log and a terminal.
pub(crate) fn one_line(words: &str) -> String {
    let parts = words.split(|c: char| c.is_whitespace() || c.is_control()).filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join(" ").chars().take(MAX_WORDS).collect()
}

/// The query of a URL, or the body of a form.
pub(crate) fn form(fields: &[(&str, &str)]) -> String {
    url::form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}
