//! The connections that a member has made to its peers, so that it can close those that it would no longer make.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{Presented, Stream};

/// What a peer must have shown besides its certificate; the error says what it lacks.
pub(crate) type Condition = Arc<dyn Fn(&Presented) -> Result<(), &'static str> + Send + Sync>;

/// All open ones.
#[derive(Debug, Default)]
pub(crate) struct Outgoing(Mutex<Vec<Weak<Link>>>);

/// One connection.
pub(crate) struct Link {
    pub(crate) peer: Presented,
    pub(crate) condition: Condition,
    is_closed: AtomicBool,
    task: AtomicWaker,
}

impl Outgoing {
    /// Registers `stream`, for as long as the result lives.
    pub(crate) fn add<S: Stream>(&self, stream: S, peer: Presented, condition: Condition) -> Closable<S> {
        let link =
            Arc::new(Link { peer, condition, is_closed: AtomicBool::new(false), task: AtomicWaker::new() });
        let mut all = self.0.lock();
        all.retain(|link| link.strong_count() > 0);
        all.push(Arc::downgrade(&link));
        Closable { stream, link }
    }

    pub(crate) fn open(&self) -> Vec<Arc<Link>> {
        self.0.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

impl Link {
    /// Makes all further reads and writes fail, also those that wait.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.task.wake();
    }

    fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        self.task.register(cx.waker());
        if self.is_closed.load(Ordering::Acquire) {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(())
        }
    }
}

/// A stream that fails once its [`Link`] is closed.
pub(crate) struct Closable<S> {
    stream: S,
    link: Arc<Link>,
}

impl<S: Stream> AsyncRead for Closable<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.link.check(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: Stream> AsyncWrite for Closable<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.link.check(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.link.check(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.link.check(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
