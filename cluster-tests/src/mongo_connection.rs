//! A single connection that speaks MongoDB's wire protocol, for tests and benchmarks in which a driver's pools and
//! monitors would be in the way.
//!
//! It shares no code with the members' codec, so that a mistake there isn't repeated here.

use std::fmt;

use anyhow::{Context as _, ensure};
use bson::{Document, RawDocument, RawDocumentBuf, doc};
use coffer_tls::{ClientTls, Dial as _, Stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const OP_MSG: i32 = 2013;

/// The bytes before the first document of an `OP_MSG`: the header, the flags and the kind of the section.
const PREFIX_BYTES: usize = 16 + 4 + 1;

/// MongoDB's `maxMessageSizeBytes`.
const MAX_MESSAGE_BYTES: usize = 48_000_000;

/// The name of a command's array and its documents, which drivers send after the command.
pub type Sequence<'a> = (&'a str, &'a [Document]);

/// The reply to a command that failed, or one of whose writes did.
#[derive(Debug)]
pub struct Refusal(pub Document);

impl Refusal {
    /// Whether `label` is among the reply's `errorLabels`.
    pub fn has_label(&self, label: &str) -> bool {
        self.0
            .get_array("errorLabels")
            .is_ok_and(|labels| labels.iter().any(|each| each.as_str() == Some(label)))
    }
}

/// The code of `error`, if it is the [`Refusal`] of a command.
pub fn refusal_code(error: &anyhow::Error) -> Option<i32> {
    error.downcast_ref::<Refusal>()?.0.get_i32("code").ok()
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "refused: {}", self.0)
    }
}

impl std::error::Error for Refusal {}

/// A connection to one member, after its handshake.
#[derive(Debug)]
pub struct MongoConnection<S = TcpStream> {
    stream: BufReader<S>,
    last_id: i32,
}

impl MongoConnection {
    /// Connects to `address` and sends `hello`.
    ///
    /// # Errors
    /// If the member can't be reached or refuses the handshake.
    pub async fn open(address: &str) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await.with_context(|| format!("connecting to {address}"))?;
        stream.set_nodelay(true)?;
        Self::greet(stream).await
    }

    /// The socket, for sending bytes that are no message.
    pub fn into_stream(self) -> TcpStream {
        self.stream.into_inner()
    }
}

impl MongoConnection<Box<dyn Stream>> {
    /// As [`MongoConnection::open`]; with TLS if `tls` has a CA, and logged in by its certificate if it has one.
    ///
    /// # Errors
    /// If the member can't be reached, or refuses the handshake or the login.
    pub async fn open_as(address: &str, tls: &ClientTls) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await.with_context(|| format!("connecting to {address}"))?;
        stream.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match tls.ca {
            Some(_) => Box::new(tls.secure("127.0.0.1", stream).await?),
            None => Box::new(stream),
        };
        let mut connection = Self::greet(stream).await?;
        if tls.certificate.is_some() {
            connection
                .run(&doc! { "authenticate": 1, "mechanism": "MONGODB-X509", "$db": "$external" }, None)
                .await?;
        }
        Ok(connection)
    }
}

impl<S: Stream> MongoConnection<S> {
    /// Sends `hello` on a new connection, such as one with TLS.
    ///
    /// # Errors
    /// If the member refuses the handshake.
    pub async fn greet(stream: S) -> anyhow::Result<Self> {
        let mut connection = Self { stream: BufReader::new(stream), last_id: 0 };
        let client = doc! {
            "driver": { "name": env!("CARGO_PKG_NAME"), "version": env!("CARGO_PKG_VERSION") },
            "os": { "type": std::env::consts::OS },
        };
        connection.run(&doc! { "hello": 1, "client": client, "$db": "admin" }, None).await?;
        Ok(connection)
    }

    /// Sends `command`, which must contain `$db`, and returns its reply.
    ///
    /// # Errors
    /// If the connection fails, or a [`Refusal`] of the command or one of its writes.
    pub async fn run(
        &mut self,
        command: &Document,
        sequence: Option<Sequence<'_>>,
    ) -> anyhow::Result<Document> {
        self.last_id = self.last_id.wrapping_add(1);
        let reply = self.exchange(&message(self.last_id, command, sequence)?).await?;
        if reply.get_f64("ok")? != 1.0 || reply.contains_key("writeErrors") {
            return Err(Refusal(reply).into());
        }
        Ok(reply)
    }

    /// Sends an encoded message, and returns its reply, which may be a refusal.
    ///
    /// # Errors
    /// If the connection fails.
    pub async fn exchange(&mut self, message: &[u8]) -> anyhow::Result<Document> {
        Ok(Document::try_from(&*self.exchange_raw(message).await?)?)
    }

    /// As [`MongoConnection::exchange`], without decoding the reply.
    ///
    /// # Errors
    /// If the connection fails.
    pub async fn exchange_raw(&mut self, message: &[u8]) -> anyhow::Result<RawDocumentBuf> {
        let id = i32::from_le_bytes(*message.as_chunks().0.get(1).context("a message without a header")?);
        self.stream.write_all(message).await?;
        self.stream.flush().await?;

        let mut prefix = [0; PREFIX_BYTES];
        self.stream.read_exact(&mut prefix).await.context("waiting for a reply")?;
        let field = |index: usize| i32::from_le_bytes(prefix.as_chunks().0[index]);
        let length = usize::try_from(field(0))?;
        let response_to = field(2);
        let op_code = field(3);
        ensure!(
            (PREFIX_BYTES..=MAX_MESSAGE_BYTES).contains(&length) && (response_to, op_code) == (id, OP_MSG),
            "unexpected start of a reply: {prefix:02x?}"
        );
        let mut body = vec![0; length - PREFIX_BYTES];
        self.stream.read_exact(&mut body).await?;
        Ok(RawDocumentBuf::from_bytes(body)?)
    }
}

/// Encodes an `OP_MSG` with the request id `id`.
///
/// # Errors
/// If a document can't be encoded, or the message exceeds 2 GiB.
pub fn message(id: i32, command: &Document, sequence: Option<Sequence<'_>>) -> anyhow::Result<Vec<u8>> {
    let mut bytes = raw_message(id, &RawDocumentBuf::try_from(command)?)?;
    if let Some((name, documents)) = sequence {
        bytes.push(1);
        let start = bytes.len();
        bytes.extend([0; 4]);
        bytes.extend(name.bytes().chain([0]));
        for document in documents {
            document.to_writer(&mut bytes)?;
        }
        set_length(&mut bytes[start..])?;
    }
    set_length(&mut bytes)?;
    Ok(bytes)
}

/// As [`message`], for a command that is encoded already.
///
/// # Errors
/// If the message exceeds 2 GiB.
pub fn raw_message(id: i32, command: &RawDocument) -> anyhow::Result<Vec<u8>> {
    let length = 0;
    let response_to = 0;
    let flags = 0;
    let mut bytes = [length, id, response_to, OP_MSG, flags].map(i32::to_le_bytes).concat();
    bytes.push(0);
    bytes.extend(command.as_bytes());
    set_length(&mut bytes)?;
    Ok(bytes)
}

fn set_length(bytes: &mut [u8]) -> anyhow::Result<()> {
    let length = i32::try_from(bytes.len())?;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    Ok(())
}
