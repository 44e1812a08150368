//! A request that has arrived whole, and a response: all that the API and the console know of HTTP.

use std::net::IpAddr;
use std::str::FromStr;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use percent_encoding::percent_decode_str;
use url::form_urlencoded;

use crate::problem::{Problem, Result};

pub struct Request {
    pub method: Method,
    pub uri: Uri,
    pub headers: HeaderMap,
    /// An error if it is too large or incomplete.
    pub body: Result<Bytes>,
    pub address: IpAddr,
}

impl Request {
    /// Without a trailing slash.
    pub fn path(&self) -> &str {
        self.uri.path().strip_suffix('/').filter(|path| !path.is_empty()).unwrap_or(self.uri.path())
    }

    /// The path and the query, as they were sent.
    pub fn target(&self) -> &str {
        self.uri.path_and_query().map_or("/", |target| target.as_str())
    }

    /// Empty if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    pub fn cookie(&self, name: &str) -> Option<&str> {
        self.header("cookie")
            .split(';')
            .find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='))
    }

    pub fn query(&self) -> Fields {
        Fields::decode(self.uri.query().unwrap_or_default().as_bytes())
    }

    pub fn form(&self) -> Result<Fields> {
        Ok(Fields::decode(&self.body.clone()?))
    }
}

/// The values of a query, a form or a path.
#[derive(Clone, Default)]
pub struct Fields(pub Vec<(String, String)>);

impl Fields {
    pub fn decode(encoded: &[u8]) -> Self {
        Self(form_urlencoded::parse(encoded).into_owned().collect())
    }

    pub fn of_path(parameters: &matchit::Params<'_, '_>) -> Self {
        Self(
            parameters
                .iter()
                .map(|(name, value)| {
                    (name.to_owned(), percent_decode_str(value).decode_utf8_lossy().into_owned())
                })
                .collect(),
        )
    }

    pub fn encode(&self) -> String {
        form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.0).finish()
    }

    pub fn all(&self, name: &str) -> Vec<String> {
        self.0.iter().filter(|(key, _)| key == name).map(|(_, value)| value.clone()).collect()
    }

    pub fn find(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Empty if it is missing.
    pub fn get(&self, name: &str) -> &str {
        self.find(name).unwrap_or_default()
    }

    pub fn optional<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let parsed = self.find(name).map(|value| value.trim().parse()).transpose();
        parsed.map_err(|_| Problem::invalid(format!("The value of {name} is invalid.")))
    }

    pub fn required<T: FromStr>(&self, name: &str) -> Result<T> {
        self.optional(name)?.ok_or_else(|| Problem::missing(name))
    }

    /// Values that are separated by commas or spaces.
    pub fn words(&self, name: &str) -> Vec<String> {
        self.get(name).replace(',', " ").split_whitespace().map(str::to_owned).collect()
    }
}

pub struct Response(pub http::Response<Bytes>);

impl Response {
    pub fn empty(status: StatusCode) -> Self {
        let mut response = http::Response::default();
        *response.status_mut() = status;
        Self(response)
    }

    pub fn new(status: StatusCode, content_type: &str, body: impl Into<Bytes>) -> Self {
        Self(Self::empty(status).0.map(|_| body.into())).with("content-type", content_type)
    }

    pub fn redirect(path: &str) -> Self {
        Self::empty(StatusCode::SEE_OTHER).with("location", path)
    }

    /// Sets a header. A value that would break out of its line is left out.
    pub fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        if let Ok(value) = HeaderValue::try_from(value.to_string()) {
            self.0.headers_mut().insert(name, value);
        }
        self
    }
}
