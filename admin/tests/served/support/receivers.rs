//! An SMTP server and a webhook receiver, which can be away.

use std::sync::Arc;

use anyhow::{Result, ensure};
use coffer_cluster_tests::wait_for;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

type Stream = BufReader<TcpStream>;

pub struct Receiver {
    pub port: u16,
    pub inbox: Mutex<Inbox>,
}

#[derive(Default)]
pub struct Inbox {
    pub is_away: bool,
    /// How often it has turned somebody away.
    pub refusals: usize,
    pub letters: Vec<Letter>,
    /// The replies to the next recipients of mail, the last first.
    pub rejections: Vec<&'static str>,
    /// The last line with EHLO.
    pub greeting: String,
}

#[derive(Clone, Debug)]
pub struct Letter {
    head: String,
    pub body: String,
}

impl Letter {
    pub fn header(&self, name: &str) -> &str {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default()
    }
}

impl Receiver {
    pub async fn smtp() -> Result<Arc<Self>> {
        Self::start(Self::take_mail).await
    }

    pub async fn webhooks() -> Result<Arc<Self>> {
        Self::start(Self::take_request).await
    }

    /// The section of the configuration for it.
    pub fn as_smtp(&self) -> String {
        format!(
            "[smtp]\nhost = '127.0.0.1'\nport = {}\ntls = 'off'\nfrom = 'coffer@example.com'\n",
            self.port
        )
    }

    pub async fn until(&self, what: &str, holds: impl Fn(&Inbox) -> bool) -> Result<Vec<Letter>> {
        let look = async || {
            let inbox = self.inbox.lock();
            if holds(&inbox) { Ok(inbox.letters.clone()) } else { Err(format!("{:#?}", inbox.letters)) }
        };
        wait_for(what, super::TIMEOUT, look).await
    }

    async fn start<F: Future<Output = Result<()>> + Send + 'static>(
        take: fn(Arc<Self>, Stream, bool) -> F,
    ) -> Result<Arc<Self>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let receiver = Arc::new(Self { port: listener.local_addr()?.port(), inbox: Mutex::default() });
        let own = receiver.clone();
        tokio::spawn(async move {
            let mut hangs_up = false;
            while let Ok((stream, _)) = listener.accept().await {
                let mut inbox = own.inbox.lock();
                inbox.refusals += usize::from(inbox.is_away);
                // While it is away, it hangs up and answers with an error in turns.
                hangs_up = inbox.is_away && !hangs_up;
                if !hangs_up {
                    tokio::spawn(take(own.clone(), BufReader::new(stream), inbox.is_away));
                }
            }
        });
        Ok(receiver)
    }

    async fn take_mail(self: Arc<Self>, mut stream: Stream, is_away: bool) -> Result<()> {
        stream.write_all(if is_away { b"421 away\r\n" } else { b"220 here\r\n" }).await?;
        loop {
            let line = read_until(&mut stream, "\r\n").await?;
            let mut reply = "250 ok";
            if line.starts_with("EHLO") {
                self.inbox.lock().greeting = line;
            } else if line.starts_with("RCPT") {
                reply = self.inbox.lock().rejections.pop().unwrap_or(reply);
            } else if line == "DATA\r\n" {
                stream.write_all(b"354 go on\r\n").await?;
                let head = read_until(&mut stream, "\r\n\r\n").await?.replace("\r\n ", " ");
                // As much of quoted-printable as ASCII needs.
                let body =
                    read_until(&mut stream, "\r\n.\r\n").await?.replace("=\r\n", "").replace("=3D", "=");
                self.inbox.lock().letters.push(Letter { head, body });
            }
            stream.write_all(format!("{reply}\r\n").as_bytes()).await?;
        }
    }

    async fn take_request(self: Arc<Self>, mut stream: Stream, is_away: bool) -> Result<()> {
        let mut letter = Letter { head: read_until(&mut stream, "\r\n\r\n").await?, body: String::new() };
        (&mut stream).take(letter.header("content-length").parse()?).read_to_string(&mut letter.body).await?;
        self.inbox.lock().letters.extend((!is_away).then_some(letter));
        Ok(stream
            .write_all(format!("HTTP/1.1 {} \r\n\r\n", if is_away { 503 } else { 204 }).as_bytes())
            .await?)
    }
}

async fn read_until(stream: &mut Stream, end: &str) -> Result<String> {
    let mut text = String::new();
    while !text.ends_with(end) {
        ensure!(stream.read_line(&mut text).await? > 0, "the connection has ended");
    }
    Ok(text)
}
