use coffer_testkit::seeded;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::history::{Event, EventKind, History, Value};

const HEAD: &str = ";; coffer-chaos format: 1\n;; coffer-chaos workload: register\n";

fn random_text(rng: &mut ChaCha8Rng) -> String {
    let characters =
        ['a', 'Z', '"', '\\', '\n', '\r', '\t', '\0', '\u{7f}', ';', ',', 'é', '\u{2028}', '🦀', 'u'];
    (0..rng.random_range(0..12)).map(|_| characters[rng.random_range(0..characters.len())]).collect()
}

fn random_value(rng: &mut ChaCha8Rng, depth: usize) -> Value {
    match rng.random_range(0..if depth < MAX_DEPTH - 1 { 8 } else { 6 }) {
        0 => Value::Nil,
        1 => Value::Bool(rng.random()),
        2 => Value::Int([i64::MIN, i64::MAX, 0, -1][rng.random_range(0..4)]),
        3 => Value::Int(rng.random_range(0..1000)),
        4 => Value::Text(random_text(rng)),
        5 => Value::keyword(["append", "r", "max-txn?", "a.b"][rng.random_range(0..4)]),
        6 => {
            Value::list((0..rng.random_range(0..4)).map(|_| random_value(rng, depth + 1)).collect::<Vec<_>>())
        }
        _ => {
            let entries: Vec<_> = (0..rng.random_range(0..4))
                .map(|_| (random_value(rng, depth + 1), random_value(rng, depth + 1)))
                .collect();
            Value::map(entries)
        }
    }
}

fn random_history(rng: &mut ChaCha8Rng) -> History {
    let mut history = History { workload: "list-append".to_owned(), events: Vec::new() };
    let mut open: Vec<Option<String>> = vec![None; 5];
    let mut index = 0;
    let mut time = 0;
    for _ in 0..rng.random_range(0..60) {
        let process = rng.random_range(0..open.len());
        let (kind, function, error) = match open[process].take() {
            None => {
                let function = ["read", "write", "cas"][rng.random_range(0..3)].to_owned();
                open[process] = Some(function.clone());
                (EventKind::Invoke, function, None)
            }
            Some(function) => match rng.random_range(0..3) {
                0 => (EventKind::Ok, function, None),
                1 => (EventKind::Fail, function, Some(random_text(rng))),
                _ => (EventKind::Info, function, Some("OutcomeUnknown".to_owned())),
            },
        };
        let value = random_value(rng, 0);
        history.events.push(Event { index, time, process: process as u64, kind, function, value, error });
        index += rng.random_range(1..3);
        time += rng.random_range(0..1_000_000);
    }
    history
}

fn wrong(lines: &str) -> String {
    read(format!("{HEAD}{lines}").as_bytes()).unwrap_err().to_string()
}

#[test]
fn what_was_written_is_read_back() {
    let mut rng = seeded();
    for _ in 0..500 {
        let history = random_history(&mut rng);
        let mut bytes = Vec::new();
        write(&history, &mut bytes).unwrap();
        let lines = bytes.iter().filter(|byte| **byte == b'\n').count();
        assert_eq!(lines, history.events.len() + 2, "one operation per line");
        assert_eq!(read(&*bytes).unwrap(), history);
    }
}

#[test]
fn an_operation_looks_as_in_jepsen() {
    let event = |index, kind, value, error: Option<&str>| Event {
        index,
        time: 10 * index,
        process: 3,
        kind,
        function: "txn".to_owned(),
        value,
        error: error.map(str::to_owned),
    };
    let micro = Value::list([Value::keyword("append"), Value::Int(7), Value::Int(1)]);
    let map = Value::map([(Value::keyword("to"), Value::Int(2)), (Value::keyword("from"), Value::Nil)]);
    let history = History {
        workload: "append".to_owned(),
        events: vec![
            event(0, EventKind::Invoke, Value::list([micro]), None),
            event(1, EventKind::Info, map, Some("Out\"come")),
        ],
    };
    let mut bytes = Vec::new();
    write(&history, &mut bytes).unwrap();
    let expected = ";; coffer-chaos format: 1\n;; coffer-chaos workload: append\n\
        {:index 0, :time 0, :process 3, :type :invoke, :f :txn, :value [[:append 7 1]]}\n\
        {:index 1, :time 10, :process 3, :type :info, :f :txn, :value {:from nil, :to 2}, :error \"Out\\\"come\"}\n";
    assert_eq!(String::from_utf8(bytes).unwrap(), expected);
}

#[test]
fn what_jepsen_writes_is_read() {
    let text = "; a comment\n;; coffer-chaos workload: register \n\n\
        {:process 0 :type :invoke, :f :read, :value (1 nil), :index 4, :time 1, :node \"n1\", :clock {:a [1]}} ; more\r\n\
        {:process 0, :type :fail, :f :read, :error :timeout, :index 9, :time 1}";
    let history = read(text.as_bytes()).unwrap();
    assert_eq!(history.workload, "register");
    assert_eq!(history.events[0].value, Value::list([Value::Int(1), Value::Nil]));
    assert_eq!(history.events[1].error.as_deref(), Some("timeout"));
    assert_eq!((history.events[1].index, &history.events[1].value), (9, &Value::Nil));
}

#[test]
fn what_is_wrong_is_named_with_its_line() {
    let operation = "{:index 0, :time 5, :process 1, :type :invoke, :f :read, :value nil}\n";
    for (lines, line, what) in [
        ("[1]".to_owned(), 3, "expected a map"),
        ("{:index 0".to_owned(), 3, "unterminated"),
        ("{:index}".to_owned(), 3, "missing value"),
        ("{:a 1 :a 2}".to_owned(), 3, "duplicate"),
        (format!("{operation}{operation}"), 4, "index 0 follows index 0"),
        (operation.replace("5", "-5"), 3, "negative"),
        (operation.replace("5", "5.0"), 3, "64-bit integer"),
        (operation.replace("5", "\"5\""), 3, ":time is not a number"),
        (operation.replace(":time", ":clock"), 3, "missing :time"),
        (operation.replace(":invoke", ":begin"), 3, ":begin"),
        (operation.replace(":f :read", ":f \"read\""), 3, ":f is not a keyword"),
        (operation.replace("nil", "#{1}"), 3, "sets and tagged"),
        (operation.replace("nil", "\\a"), 3, "characters"),
        (operation.replace("nil", "\"\\q\""), 3, "escape sequence"),
        (operation.replace("nil", "\"\\u12\""), 3, "four hexadecimal"),
        (operation.replace("nil", "\"\\é\""), 3, "escape sequence"),
        (operation.replace("nil", "\"a"), 3, "unterminated"),
        (operation.replace("nil", "99999999999999999999"), 3, "64-bit integer"),
        (operation.replace("}", "} {}"), 3, "after the value"),
        (operation.replace(":invoke", ":ok"), 3, "without an invocation"),
        (format!("{operation}{}", operation.replace("0", "1").replace("5", "4")), 4, "time 4 follows time 5"),
        (format!("{operation}{}", operation.replace("0", "1")), 4, "before its read has completed"),
        (
            format!(
                "{operation}{}",
                operation.replace("0", "1").replace("invoke", "ok").replace("read", "cas")
            ),
            4,
            "completes cas instead of read",
        ),
        (";; coffer-chaos format: 2".to_owned(), 3, "format 2"),
    ] {
        let error = wrong(&lines);
        assert!(error.contains(&format!("line {line} ")) && error.contains(what), "{lines}: {error}");
    }
    let error = read("{}".as_bytes()).unwrap_err().to_string();
    assert!(error.contains("line 1 ") && error.contains(":type"), "{error}");
    let error = read(";; something\n".as_bytes()).unwrap_err().to_string();
    assert!(error.contains("first line"), "{error}");
    let error = read(&b"\xff\n"[..]).unwrap_err().to_string();
    assert!(error.contains("UTF-8"), "{error}");
}

#[test]
fn depth_and_length_are_bounded() {
    let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    assert!(parser::parse(&nested(MAX_DEPTH + 1)).is_ok());
    assert!(parser::parse(&nested(MAX_DEPTH + 2)).unwrap_err().contains("deeper"));
    assert!(wrong(&"[".repeat(1_000_000)).contains("deeper"));
    assert!(wrong(&" ".repeat(MAX_LINE_BYTES + 1)).contains("longer than"));
}

#[test]
fn what_no_reader_would_take_is_not_written() {
    let mut history = History { workload: "no name".to_owned(), events: Vec::new() };
    assert!(write(&history, &mut Vec::new()).is_err());
    history.workload = "register".to_owned();
    history.events.push(Event {
        index: 0,
        time: 0,
        process: 0,
        kind: EventKind::Invoke,
        function: "read".to_owned(),
        value: Value::keyword("no word"),
        error: None,
    });
    let error = write(&history, &mut Vec::new()).unwrap_err().to_string();
    assert!(error.contains("line 3 ") && error.contains("no word"), "{error}");
}
