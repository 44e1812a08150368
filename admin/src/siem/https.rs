//! The requests that each kind of SIEM accepts over HTTPS, and the responses that confirm a delivery.

use std::io;

use coffer_outgoing::Body;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt, Limited};
use serde_json::{Value, json};
use url::Url;

use super::message;
use crate::activity::Queued;
use crate::config::SiemFormat;

/// Elastic answers with a few hundred bytes for each event.
const MAX_RESPONSE_BYTES: usize = 4 << 20;

const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";

pub fn request(
    format: SiemFormat,
    events: &[Queued],
    own_host: &str,
    credential: Option<HeaderValue>,
) -> io::Result<Request<Vec<u8>>> {
    let events = events.iter();
    let (content_type, body) = match format {
        SiemFormat::Ndjson => (NDJSON, lines(events.map(message::json))),
        SiemFormat::Splunk => (JSON, lines(events.map(|queued| splunk_event(queued, own_host)))),
        SiemFormat::Elastic => (NDJSON, lines(events.flat_map(elastic_operation))),
        SiemFormat::Datadog => {
            (JSON, Value::from_iter(events.map(|queued| datadog_log(queued, own_host))).to_string())
        }
    };
    let mut request = Request::post("/").header(CONTENT_TYPE, content_type);
    if let Some(credential) = credential {
        let header = if format == SiemFormat::Datadog { "dd-api-key" } else { "authorization" };
        request = request.header(header, credential);
    }
    request.body(body.into_bytes()).map_err(io::Error::other)
}

/// Removes the parameter `filter_path` from a URL of Elastic, because a filtered response can hide that an event was not indexed.
pub fn without_response_filter(mut url: Url) -> Url {
    let parameters = url.query().unwrap_or_default().split('&');
    let kept =
        Vec::from_iter(parameters.filter(|one| one.split('=').next() != Some("filter_path"))).join("&");
    url.set_query(Some(kept.as_str()).filter(|query| !query.is_empty()));
    url
}

/// Fails unless the receiver has accepted every event.
pub async fn check_delivery(format: SiemFormat, response: Response<Body>) -> io::Result<()> {
    let (head, body) = response.into_parts();
    if !head.status.is_success() {
        return Err(io::Error::other(format!("HTTP status {}", head.status.as_u16())));
    }
    if format != SiemFormat::Elastic {
        return Ok(());
    }
    let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await.map_err(io::Error::other)?;
    check_bulk_response(&serde_json::from_slice(&body.to_bytes()).unwrap_or_default())
}

fn lines(values: impl Iterator<Item = Value>) -> String {
    values.map(|value| value.to_string() + "\n").collect()
}

fn splunk_event(queued: &Queued, own_host: &str) -> Value {
    json!({
        "time": queued.event.created.0, "host": own_host, "source": "coffer", "sourcetype": "coffer:audit",
        "event": message::json(queued),
    })
}

/// Data streams accept only `create`, and need `@timestamp`. The id keeps a batch that is sent again from adding copies.
fn elastic_operation(queued: &Queued) -> [Value; 2] {
    let mut document = message::json(queued);
    document["@timestamp"] = json!(queued.event.created);
    [json!({ "create": { "_id": queued.event.id } }), document]
}

/// The log has no `timestamp`, because Datadog drops logs that are older than 18 hours, and a backlog can be older.
fn datadog_log(queued: &Queued, own_host: &str) -> Value {
    let mut log = message::json(queued);
    log["message"] = json!(queued.event.text);
    log["hostname"] = json!(own_host);
    log["ddsource"] = json!("coffer");
    log["service"] = json!("coffer");
    log
}

/// Checks each event's result, because `_bulk` answers with the status 200 even if Elastic has rejected events. A conflict (409)
/// means that Elastic has the event already.
///
/// A data stream with a failure store reports an event that it can't index as created, with `errors: false`. Searches and detection
/// rules don't see such an event, so the event counts as rejected.
fn check_bulk_response(response: &Value) -> io::Result<()> {
    let items = response["items"].as_array().map_or(&[][..], Vec::as_slice);
    if items.iter().any(|item| item["create"]["failure_store"] == "used") {
        return Err(io::Error::other(
            "Elastic diverted an event to its failure store: read the reason in INDEX::failures, and fix the mapping or the ingest \
             pipeline",
        ));
    }
    if response["errors"] == false {
        return Ok(());
    }
    if items.is_empty() {
        return Err(io::Error::other("the response is not from Elastic's _bulk API: check url"));
    }
    let mut statuses = items.iter().map(|item| item["create"]["status"].as_u64().unwrap_or_default());
    match statuses.find(|status| !matches!(status, 200 | 201 | 409)) {
        Some(status) => Err(io::Error::other(format!("Elastic rejected an event with the status {status}"))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Author, Event, Id, Moment};

    /// The lines of a request with two events, whose credential must be in `header`.
    fn sent_lines(format: SiemFormat, header: &str) -> Vec<Value> {
        let events = [1, 2].map(|sequence| {
            let author = Author { name: "ada\n{}".to_owned(), address: None };
            let mut event = Event::new(&author, None, "LOGIN_FAILED", "Failed".to_owned());
            event.created = Moment(60);
            Queued { sequence, recorded: Moment(60), organization: Id([1; 12]), event, audit_line: None }
        });
        let request = request(format, &events, "console", Some(HeaderValue::from_static("token"))).unwrap();
        assert_eq!(request.headers()[header], "token");
        let body = String::from_utf8(request.into_body()).unwrap();
        assert!(format == SiemFormat::Datadog || body.ends_with('\n'));
        body.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    #[test]
    fn each_receiver_gets_its_own_envelope_and_header() {
        assert_eq!(sent_lines(SiemFormat::Ndjson, "authorization")[1]["sequence"], 2);
        let splunk = sent_lines(SiemFormat::Splunk, "authorization");
        assert!(splunk[1]["event"]["sequence"] == 2 && splunk[1]["time"] == 60, "{splunk:?}");
        let elastic = sent_lines(SiemFormat::Elastic, "authorization");
        assert_eq!(elastic[2], json!({ "create": { "_id": elastic[3]["id"] } }));
        assert_eq!(elastic[3]["@timestamp"], "1970-01-01T00:01:00Z");
        let datadog = &sent_lines(SiemFormat::Datadog, "dd-api-key")[0];
        assert!(datadog[1]["sequence"] == 2 && datadog[1]["message"] == "Failed", "{datadog}");
    }

    #[test]
    fn an_event_that_elastic_rejects_is_not_delivered() {
        let with = |status| json!({ "errors": true, "items": [{ "create": { "status": 201 } }, { "create": { "status": status } }] });
        assert!(check_bulk_response(&json!({ "errors": false })).is_ok());
        assert!(check_bulk_response(&with(409)).is_ok());
        assert!(check_bulk_response(&with(429)).is_err());
        assert!(check_bulk_response(&Value::Null).is_err());
    }

    #[test]
    fn an_event_in_elastics_failure_store_is_not_delivered() {
        let diverted = json!({ "create": { "status": 201, "result": "created", "failure_store": "used" } });
        // When the batch is sent again, its other events are conflicts.
        for (errors, status) in [(false, 201), (true, 409)] {
            let response =
                json!({ "errors": errors, "items": [{ "create": { "status": status } }, diverted] });
            let error = check_bulk_response(&response).unwrap_err();
            assert!(error.to_string().contains("failure store"), "{error}");
        }
    }
}
