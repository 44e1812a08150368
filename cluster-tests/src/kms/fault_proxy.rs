//! A proxy in front of one service of one Region.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::{Mutex, MutexGuard};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::fault::{Service, ServiceFault};
use super::http;

/// A proxy that forwards to the emulator, or fails as configured. Its tasks run on the given runtime.
#[derive(Debug)]
pub struct FaultProxy {
    port: u16,
    fault: watch::Sender<ServiceFault>,
    /// Whether the listener is in the state that the fault requires.
    listening: watch::Receiver<bool>,
    counts: Arc<Mutex<BTreeMap<String, u64>>>,
}

struct Shared {
    service: Service,
    upstream: String,
    fault: watch::Receiver<ServiceFault>,
    counts: Arc<Mutex<BTreeMap<String, u64>>>,
}

impl FaultProxy {
    /// Listens on `port` of this machine and forwards to `upstream` (`host:port`).
    pub fn start(runtime: &Handle, service: Service, port: u16, upstream: &str) -> Self {
        let (fault, watched) = watch::channel(ServiceFault::None);
        let (listening_sender, listening) = watch::channel(false);
        let counts = Arc::new(Mutex::new(BTreeMap::new()));
        let shared =
            Shared { service, upstream: upstream.to_owned(), fault: watched, counts: Arc::clone(&counts) };
        runtime.spawn(listen(port, Arc::new(shared), listening_sender));
        Self { port, fault, listening, counts }
    }

    /// Where members reach it.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Sets the fault, and returns when it is active.
    ///
    /// # Errors
    /// Where the port cannot be bound again.
    pub async fn set(&self, fault: ServiceFault) -> anyhow::Result<()> {
        self.fault.send_replace(fault);
        let wanted = fault != ServiceFault::Refused;
        let mut listening = self.listening.clone();
        let settled = listening.wait_for(|listening| *listening == wanted);
        tokio::time::timeout(Duration::from_secs(10), settled)
            .await
            .with_context(|| format!("the proxy on port {} did not become {fault:?}", self.port))?
            .context("the proxy has ended")?;
        Ok(())
    }

    /// The number of requests received, forwarded or not.
    pub fn requests(&self) -> u64 {
        lock(&self.counts).values().sum()
    }

    /// The number of requests for `operation`.
    pub fn count(&self, operation: &str) -> u64 {
        lock(&self.counts).get(operation).copied().unwrap_or_default()
    }
}

fn lock(counts: &Mutex<BTreeMap<String, u64>>) -> MutexGuard<'_, BTreeMap<String, u64>> {
    counts.lock()
}

/// Keeps the port bound unless the fault requires it to be closed. Ends with the proxy.
async fn listen(port: u16, shared: Arc<Shared>, listening_sender: watch::Sender<bool>) {
    let mut fault = shared.fault.clone();
    loop {
        if fault.wait_for(|fault| *fault != ServiceFault::Refused).await.is_err() {
            return;
        }
        let Ok(listener) = bind(port) else {
            // An earlier connection may still use it for a moment.
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        };
        listening_sender.send_replace(true);
        loop {
            tokio::select! {
                closed = fault.wait_for(|fault| *fault == ServiceFault::Refused) => {
                    if closed.is_err() {
                        return;
                    }
                    break;
                }
                accepted = listener.accept() => {
                    let Ok((stream, _)) = accepted else { continue };
                    tokio::spawn(serve(stream, Arc::clone(&shared)));
                }
            }
        }
        drop(listener);
        listening_sender.send_replace(false);
    }
}

fn bind(port: u16) -> std::io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))?;
    socket.listen(1024)
}

/// Serves one connection until it ends, or the fault ends it.
async fn serve(mut stream: TcpStream, shared: Arc<Shared>) {
    let mut fault = shared.fault.clone();
    loop {
        let hard = |fault: &ServiceFault| matches!(fault, ServiceFault::Refused | ServiceFault::Reset);
        let request = tokio::select! {
            _ = fault.wait_for(hard) => return reset(&stream),
            request = http::read(&mut stream) => request,
        };
        let Ok(Some(request)) = request else { return };
        *lock(&shared.counts).entry(request.operation()).or_default() += 1;
        let now = *fault.borrow();
        let answer = match now {
            ServiceFault::None => forward(&shared.upstream, &request.bytes).await,
            ServiceFault::Slow(pause) => {
                tokio::time::sleep(pause).await;
                forward(&shared.upstream, &request.bytes).await
            }
            ServiceFault::Error { status, code } => Some(shared.service.error(status, code)),
            ServiceFault::Garbage => Some(b"SSH-2.0-OpenSSH\r\n".to_vec()),
            ServiceFault::BlackHole => {
                // Requests that arrived during a blackout are never answered.
                let _ = fault.wait_for(|fault| *fault != ServiceFault::BlackHole).await;
                return;
            }
            ServiceFault::Refused | ServiceFault::Reset => return reset(&stream),
        };
        let Some(answer) = answer else { return };
        if stream.write_all(&answer).await.is_err() || now == ServiceFault::Garbage {
            return;
        }
    }
}

/// Makes dropping a connection reset it.
fn reset(stream: &TcpStream) {
    let _ = stream.set_zero_linger();
}

async fn forward(upstream: &str, request: &[u8]) -> Option<Vec<u8>> {
    let mut stream = TcpStream::connect(upstream).await.ok()?;
    stream.write_all(request).await.ok()?;
    Some(http::read(&mut stream).await.ok()??.bytes)
}
