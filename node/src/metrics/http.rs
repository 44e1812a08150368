//! The page over HTTP: `/metrics`, `/livez` and `/readyz`, and nothing else.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coffer_keys::Keys;
use coffer_replica::{MemberState, check_quorum};
use http::{Method, Request, Response, StatusCode, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Connections at once: a few scrapers and a load balancer's probes.
const MAX_CONNECTIONS: usize = 32;

/// How long a connection may stay open: scrapers reconnect.
const MAX_AGE: Duration = Duration::from_secs(60);

/// How long the head of a request may take.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves `listener` until it is dropped.
pub(crate) async fn serve(keys: Arc<Keys>, listener: TcpListener, handle: PrometheusHandle) {
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(place) = places.clone().acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "metrics: accepting a connection failed");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let keys = keys.clone();
        let handle = handle.clone();
        tokio::spawn(async move {
            let service = service_fn(move |request: Request<Incoming>| {
                let keys = keys.clone();
                let handle = handle.clone();
                let (head, _) = request.into_parts();
                async move { Ok::<_, !>(answer(&keys, &handle, &head.method, &head.uri).await) }
            });
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEAD_TIMEOUT)
                .serve_connection(TokioIo::new(stream), service);
            if let Ok(Err(error)) = timeout(MAX_AGE, connection).await {
                tracing::debug!(%error, "metrics: a connection ended");
            }
            drop(place);
        });
    }
}

async fn answer(keys: &Keys, handle: &PrometheusHandle, method: &Method, uri: &Uri) -> Response<Full<Bytes>> {
    if method != Method::GET && method != Method::HEAD {
        return text(StatusCode::METHOD_NOT_ALLOWED, "only GET is supported\n".to_owned());
    }
    match uri.path() {
        "/metrics" => text(StatusCode::OK, crate::metrics::page(keys, handle)),
        // Alive, sealed or not: a supervisor that restarts a sealed member only delays it.
        "/livez" => text(StatusCode::OK, "alive\n".to_owned()),
        "/readyz" => {
            let condition = keys.member.condition();
            let wants_quorum = uri.query().is_some_and(|query| query.split('&').any(is_quorum));
            if let (true, Ok(serving)) = (wants_quorum, keys.member.serving())
                && let Err(why) = check_quorum(&keys.member, &serving).await
            {
                return text(StatusCode::SERVICE_UNAVAILABLE, format!("{}: {why}\n", condition.state));
            }
            let status = match condition.state {
                MemberState::Serving => StatusCode::OK,
                _ => StatusCode::SERVICE_UNAVAILABLE,
            };
            text(status, format!("{}: {}\n", condition.state, condition.reason))
        }
        _ => text(StatusCode::NOT_FOUND, "use /metrics, /livez or /readyz\n".to_owned()),
    }
}

/// Some probes write a parameter without a value as `quorum=`.
fn is_quorum(parameter: &str) -> bool {
    parameter.split('=').next() == Some("quorum")
}

fn text(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let kind = header::HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}
