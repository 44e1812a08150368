//! The HTTPS port, its limits, and the start and end of the process.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use coffer_tls::WebsiteTls;
use http::StatusCode;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{interval, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::api::Api;
use crate::app::App;
use crate::background;
use crate::config::Config;
use crate::console::Console;
use crate::login::origin;
use crate::problem::Problem;
use crate::web::{Request, Response};

/// Connections and running requests. An office behind one address has six connections for each browser.
const MAX_TASKS: usize = 4096;
const MAX_TASKS_PER_ADDRESS: usize = 512;

/// For the head of a request, and for its body. The largest valid one has 20 webhooks of 2 KiB.
const MAX_BYTES: usize = 64 << 10;

/// For a handshake and for a body.
const READ_LIMIT: Duration = Duration::from_secs(10);
/// Between requests; longer than the 90 s after which Go's clients close a connection themselves.
const IDLE_LIMIT: Duration = Duration::from_secs(100);
/// A connection is asked to end after this, so that one that reads nothing can't stay.
const LIFETIME: Duration = Duration::from_secs(900);
/// For the last request of a connection: the slowest takes 20 s.
const GRACE: Duration = Duration::from_secs(30);

const CERTIFICATE_PERIOD: Duration = Duration::from_secs(60);

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

struct Server {
    api: Api,
    console: Console,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// Each connection and request of a client holds a clone, which counts them.
type Share = Arc<()>;

/// Serves until SIGTERM or SIGINT.
pub async fn serve(config: Config) -> Result<(), String> {
    set_limits();
    let tls = WebsiteTls::load(&config.certificate).map_err(|error| error.to_string())?;
    let app = App::open(config)?;
    let [terminate, interrupt] = [SignalKind::terminate(), SignalKind::interrupt()]
        .map(|kind| signal(kind).map_err(|error| error.to_string()));
    let mut terminate = terminate?;
    let mut interrupt = interrupt?;
    let listener = TcpListener::bind(app.config.listen)
        .await
        .map_err(|error| format!("can't listen on {}: {error}", app.config.listen))?;
    if app.records.refresh().await.is_ok() && app.records.all().is_empty() {
        tracing::warn!("nobody can sign in yet: run `coffer-admin add-owner`");
    }
    let tasks = TaskTracker::new();
    let stop = CancellationToken::new();
    let mut background = tasks.spawn(background::run(app.clone(), stop.clone()));
    let server =
        Arc::new(Server { api: Api::new(app.clone()), console: Console::new(app.clone())?, tasks, stop });
    tracing::info!(url = app.config.origin(), "serving");
    tokio::select! {
        () = server.accept(listener, tls, &app.config) => {}
        // A console that no longer watches must not look healthy.
        _ = &mut background => return Err("internal error: the watch over clusters has ended".to_owned()),
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    tracing::info!("stopping");
    server.stop.cancel();
    server.tasks.close();
    server.tasks.wait().await;
    app.activity.flush().await;
    Ok(())
}

/// Every member takes a connection, and a core dump would hold every secret.
fn set_limits() {
    let files = getrlimit(Resource::Nofile).maximum;
    for (resource, limit) in [(Resource::Nofile, files), (Resource::Core, Some(0))] {
        if let Err(error) = setrlimit(resource, Rlimit { current: limit, maximum: limit }) {
            tracing::warn!(%error, ?resource, "can't set a limit");
        }
    }
}

impl Server {
    async fn accept(self: &Arc<Self>, listener: TcpListener, mut tls: WebsiteTls, config: &Config) {
        let mut shares = HashMap::<IpAddr, Weak<()>>::new();
        let mut reload = interval(CERTIFICATE_PERIOD);
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                _ = reload.tick() => {
                    let renewed = WebsiteTls::load(&config.certificate);
                    tls = renewed.inspect_err(|error| tracing::error!(%error, "can't reload the certificate; keeping the old one")).unwrap_or(tls);
                    continue;
                }
            };
            let Ok((stream, peer)) =
                accepted.inspect_err(|error| tracing::warn!(%error, "can't accept a connection"))
            else {
                sleep(Duration::from_millis(100)).await;
                continue;
            };
            let address = peer.ip().to_canonical();
            shares.retain(|_, share| share.strong_count() > 0);
            let share = shares.get(&origin(address)).and_then(Weak::upgrade).unwrap_or_default();
            if self.tasks.len() < MAX_TASKS && Arc::strong_count(&share) <= MAX_TASKS_PER_ADDRESS {
                shares.insert(origin(address), Arc::downgrade(&share));
                self.tasks.spawn(self.clone().converse(stream, tls.clone(), address, share));
            }
        }
    }

    async fn converse(
        self: Arc<Self>,
        stream: TcpStream,
        tls: WebsiteTls,
        address: IpAddr,
        share: Share,
    ) -> Option<()> {
        stream.set_nodelay(true).ok()?;
        let stream =
            self.stop.run_until_cancelled(timeout(READ_LIMIT, tls.accept(stream))).await?.ok()?.ok()?;
        // A task of its own: a client that leaves must not cut a change in half.
        let service =
            service_fn(|request| self.tasks.spawn(self.clone().answer(request, address, share.clone())));
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(IDLE_LIMIT).max_buf_size(MAX_BYTES);
        let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
        if let Some(Ok(ended)) = self.stop.run_until_cancelled(timeout(LIFETIME, connection.as_mut())).await {
            return ended.ok();
        }
        connection.as_mut().graceful_shutdown();
        timeout(GRACE, connection).await.ok()?.ok()
    }

    async fn answer(
        self: Arc<Self>,
        request: http::Request<Incoming>,
        address: IpAddr,
        _share: Share,
    ) -> http::Response<Full<Bytes>> {
        let (head, body) = request.into_parts();
        let body = match timeout(READ_LIMIT, Limited::new(body, MAX_BYTES).collect()).await {
            Ok(Ok(body)) => Ok(body.to_bytes()),
            Ok(Err(error)) if error.is::<LengthLimitError>() => Err(Problem::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "REQUEST_TOO_LARGE",
                format!("A request may have at most {MAX_BYTES} bytes."),
            )),
            _ => Err(Problem::new(
                StatusCode::REQUEST_TIMEOUT,
                "REQUEST_INCOMPLETE",
                "The request did not arrive whole. Send it again.",
            )),
        };
        let request = Request { method: head.method, uri: head.uri, headers: head.headers, body, address };
        let response: Response = match request.path().starts_with("/api/") || request.path() == "/metrics" {
            true => self.api.answer(&request).await,
            false => self.console.answer(&request).await,
        };
        let response = response
            .with("content-security-policy", POLICY)
            .with("x-content-type-options", "nosniff")
            .with("referrer-policy", "same-origin")
            .with("cache-control", "no-store");
        response.0.map(Full::new)
    }
}
