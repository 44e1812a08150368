//! MongoDB's wire protocol, message by message. Stock clients are in the process tests.

mod change_streams;
mod commands;
mod connections;
mod topology;
mod transactions;

use std::io;

use bson::spec::BinarySubtype;
use bson::{Binary, Document, doc};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::TIMEOUT;

const MORE_TO_COME: u32 = 1 << 1;
const EXHAUST_ALLOWED: u32 = 1 << 16;

/// A client's end of a connection.
pub struct Wire<S = TcpStream>(pub S);

impl Wire {
    /// A connection after its handshake.
    pub async fn open(address: &str) -> Self {
        let mut wire = Self(TcpStream::connect(address).await.unwrap());
        wire.ok(doc! { "hello": 1 }).await;
        wire
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    /// Sends a command to `shop`, unless it names another database.
    pub async fn send(&mut self, flags: u32, command: Document) -> io::Result<()> {
        self.0.write_all(&message(flags, command)).await?;
        self.0.flush().await
    }

    /// The flags and the document of the next reply.
    pub async fn receive(&mut self) -> io::Result<(u32, Document)> {
        let length = timeout(TIMEOUT, self.0.read_u32_le()).await.expect("a reply, or the end")?;
        let mut rest = vec![0; length as usize - 4];
        self.0.read_exact(&mut rest).await?;
        Ok((
            u32::from_le_bytes(rest[12..16].try_into().unwrap()),
            Document::from_reader(&rest[17..]).unwrap(),
        ))
    }

    pub async fn run(&mut self, command: Document) -> Document {
        self.send(0, command).await.unwrap();
        self.receive().await.unwrap().1
    }

    pub async fn ok(&mut self, command: Document) -> Document {
        let reply = self.run(command).await;
        assert!(reply.get_f64("ok").unwrap() == 1.0 && !reply.contains_key("writeErrors"), "{reply}");
        reply
    }

    /// The error code of a command; 0 if it succeeds.
    pub async fn code(&mut self, command: Document) -> i32 {
        self.run(command).await.get_i32("code").unwrap_or(0)
    }

    /// Waits until the member closes the connection.
    pub async fn closed(mut self) {
        while self.receive().await.is_ok() {}
    }
}

fn message(flags: u32, mut command: Document) -> Vec<u8> {
    command.entry("$db".to_owned()).or_insert("shop".into());
    let body = command.to_vec().unwrap();
    let header = [body.len() as u32 + 21, 1, 0, 2013, flags].map(u32::to_le_bytes);
    [header.as_flattened(), &[0], &body].concat()
}

/// An `lsid`.
pub fn session(id: u8) -> Document {
    doc! { "id": Binary { subtype: BinarySubtype::Uuid, bytes: vec![id; 16] } }
}
