//! A server with scripted responses, also used by the process tests of `cluster-tests`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The parts of a request that the tests check.
#[derive(Clone, Debug)]
pub struct Request {
    /// `Encrypt`, `Decrypt`, `DescribeKey`, `AssumeRole`; for services without such names, the method and the path.
    pub operation: String,
    /// Headers, with lower-case names.
    pub headers: BTreeMap<String, String>,
    /// The body, as text.
    pub body: String,
}

impl Request {
    /// The body of a KMS request.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap()
    }

    /// The access key of the signature, and its Region.
    pub fn signed(&self) -> (String, String) {
        let header = self.headers.get("authorization").cloned().unwrap_or_default();
        let scope = header.split("Credential=").nth(1).unwrap_or_default();
        let mut parts = scope.split('/');
        let id = parts.next().unwrap_or_default().to_owned();
        (id, parts.nth(1).unwrap_or_default().to_owned())
    }
}

/// The server's reaction to a request.
pub enum Answer {
    /// A status, further headers and a body.
    Http(u16, Vec<(&'static str, String)>, String),
    /// No answer; the connection stays open.
    Hang,
    /// The connection is closed immediately.
    Close,
    /// These bytes, valid or not.
    Bytes(Vec<u8>),
}

impl Answer {
    /// An error of KMS.
    pub fn error(status: u16, code: &str) -> Self {
        let body = serde_json::json!({ "__type": code, "message": format!("{code} it is") });
        Self::json(status, &body)
    }

    /// An answer of KMS.
    pub fn json(status: u16, body: &serde_json::Value) -> Self {
        let headers = vec![
            ("content-type", "application/x-amz-json-1.1".to_owned()),
            ("x-amzn-requestid", "req-1".to_owned()),
        ];
        Self::Http(status, headers, body.to_string())
    }
}

/// The answers of a KMS with a working key: its ciphertext is the plaintext.
pub fn working_key(request: &Request) -> Answer {
    let asked = request.json();
    let id = asked["KeyId"].as_str().and_then(|arn| arn.rsplit('/').next());
    let answer = match request.operation.as_str() {
        "Encrypt" => serde_json::json!({ "KeyId": asked["KeyId"], "CiphertextBlob": asked["Plaintext"] }),
        "Decrypt" => serde_json::json!({ "KeyId": asked["KeyId"], "Plaintext": asked["CiphertextBlob"] }),
        "DescribeKey" => serde_json::json!({ "KeyMetadata": {
            "KeyId": id, "Arn": asked["KeyId"], "KeyState": "Enabled",
            "KeyUsage": "ENCRYPT_DECRYPT", "KeySpec": "SYMMETRIC_DEFAULT",
        }}),
        other => panic!("a key is not asked to {other}"),
    };
    Answer::json(200, &answer)
}

/// The answer of STS to `operation` with a new session.
pub fn session(operation: &str, id: &str, expiration: &str) -> Answer {
    let body = format!(
        "<{operation}Response xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"><{operation}Result>\
         <Credentials><AccessKeyId>{id}</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
         <SessionToken>token of {id}</SessionToken><Expiration>{expiration}</Expiration></Credentials>\
         <AssumedRoleUser><AssumedRoleId>r</AssumedRoleId><Arn>arn:aws:sts::111122223333:assumed-role/c/s</Arn>\
         </AssumedRoleUser></{operation}Result></{operation}Response>"
    );
    Answer::Http(200, vec![("content-type", "text/xml".to_owned())], body)
}

type Handler = dyn Fn(usize, &Request) -> Answer + Send + Sync;

/// A server on its own port; it ends with the test's runtime.
pub struct Server {
    pub url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    /// Starts a server with `handler`, which receives the number of previous requests.
    pub async fn start(handler: impl Fn(usize, &Request) -> Answer + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let handler: Arc<Handler> = Arc::new(handler);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&seen), Arc::clone(&handler)));
            }
        });
        Self { url, requests }
    }

    /// The requests so far.
    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().clone()
    }

    /// The number of requests for `operation`.
    pub fn count(&self, operation: &str) -> usize {
        self.requests().iter().filter(|request| request.operation == operation).count()
    }
}

async fn serve(mut stream: TcpStream, seen: Arc<Mutex<Vec<Request>>>, handler: Arc<Handler>) {
    let Some(request) = read(&mut stream).await else { return };
    let before = {
        let mut seen = seen.lock();
        seen.push(request.clone());
        seen.len() - 1
    };
    let bytes = match handler(before, &request) {
        Answer::Http(status, headers, body) => {
            let mut text = format!("HTTP/1.1 {status} Told\r\nconnection: close\r\n");
            for (name, value) in headers {
                text += &format!("{name}: {value}\r\n");
            }
            (text + &format!("content-length: {}\r\n\r\n{body}", body.len())).into_bytes()
        }
        Answer::Bytes(bytes) => bytes,
        Answer::Close => return,
        Answer::Hang => return std::future::pending().await,
    };
    let _ = stream.write_all(&bytes).await;
    let _ = stream.shutdown().await;
}

async fn read(stream: &mut TcpStream) -> Option<Request> {
    let mut bytes = Vec::new();
    let head = loop {
        if let Some(at) = bytes.windows(4).position(|window| window == b"\r\n\r\n") {
            break at;
        }
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
    };
    let text = String::from_utf8_lossy(&bytes[..head]).into_owned();
    let headers: BTreeMap<_, _> = text
        .lines()
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let len: usize = headers.get("content-length").and_then(|len| len.parse().ok()).unwrap_or(0);
    while bytes.len() < head + 4 + len {
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
    }
    let body = String::from_utf8_lossy(&bytes[head + 4..]).into_owned();
    let target = headers.get("x-amz-target").and_then(|target| target.split('.').nth(1));
    let operation = match target {
        Some(operation) => operation.to_owned(),
        None => match body.split("Action=").nth(1) {
            Some(rest) => rest.split('&').next()?.to_owned(),
            None => {
                let mut line = text.lines().next()?.split(' ');
                format!("{} {}", line.next()?, line.next()?.split('?').next()?)
            }
        },
    };
    Some(Request { operation, headers, body })
}
