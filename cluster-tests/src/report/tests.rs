use rand::RngExt;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::checkers::{Finding, Verdict, Violation};

const SECOND: u64 = 1_000_000_000;

/// A typical timeline, always the same for the same length.
fn example(seconds: u64) -> Timeline {
    let mut rng = ChaCha8Rng::seed_from_u64(seconds);
    let mut timeline = Timeline { length: seconds * SECOND, members: vec![1, 2, 3], ..Timeline::default() };
    let names = [
        "process-kill",
        "process-freeze",
        "process-restart-rolling",
        "network-cut",
        "network-cut-one-way",
        "network-slow",
        "kms-throttled",
        "kms-denied",
        "disk-full",
        "clock-jump",
        "leadership-transfer",
        "member-replaced",
    ];
    let mut at = 2;
    while at + 8 < seconds {
        let length = rng.random_range(1..8);
        let outcome = match rng.random_range(0..10) {
            0 => "skipped",
            1 => "unknown",
            _ => "installed",
        };
        timeline.faults.push(FaultSpan {
            fault: names[rng.random_range(0..names.len())].to_owned(),
            detail: format!("member {} & <others>", rng.random_range(1..=3)),
            outcome,
            from: at * SECOND,
            to: if outcome == "skipped" { at } else { at + length } * SECOND,
        });
        at += rng.random_range(1..6);
    }
    let mut at = 0;
    let mut term = 1;
    while at < seconds {
        let to = (at + rng.random_range(3..25)).min(seconds);
        let member = rng.random_range(1..=3);
        timeline.leaders.push(Leadership { member, term, from: at * SECOND, to: to * SECOND });
        at = to + 1;
        term += rng.random_range(1..=2);
    }
    for second in 0..seconds {
        let led = timeline.leaders.iter().any(|leader| (leader.from..leader.to).contains(&(second * SECOND)));
        timeline.operations.push(OperationCount {
            ok: if led { rng.random_range(180..260) } else { 0 },
            failed: if led { rng.random_range(0..3) } else { rng.random_range(5..25) },
            unknown: if led { 0 } else { rng.random_range(2..12) },
        });
    }
    timeline
}

fn report(timeline: Timeline) -> RunReport {
    let mut report = RunReport::new(17, "coffer-chaos run --seed 17 --minutes 1", timeline, &[]);
    report.timeline.operations = example(60).operations;
    report.workloads.push(WorkloadCount {
        workload: "register".to_owned(),
        ok: 12_345,
        failed: 67,
        unknown: 8,
        p50: 3_200_000,
        p99: 1_250_000_000,
        longest: 61_000_000_000,
    });
    let found = |name: &str, verdict| Finding {
        subject: "register".to_owned(),
        name: name.to_owned(),
        source: "a paper, section 3".to_owned(),
        verdict,
        times: Vec::new(),
        note: Some("cases of write skew: 3".to_owned()),
    };
    report.findings.push(found("linearizable-register", Verdict::Holds { looked_at: 12_345 }));
    report
}

#[test]
fn a_summary_says_what_a_person_wants_to_know() {
    let mut report = report(example(60));
    report.options.insert("members".to_owned(), "3".to_owned());
    report.longest_silence = (4 * SECOND, 9 * SECOND);
    let text = summary(&report);
    for part in [
        "with seed 17 and 3 members: no violation",
        "Repeat with: coffer-chaos run --seed 17 --minutes 1\n  members = 3\n",
        "12,345",
        "register linearizable-register: cases of write skew: 3",
        "3.2 ms",
        "1:01 min",
        "without an acknowledged write: 5.0 s, from 0:04 to 0:09 (meanwhile: ",
        "process-kill",
    ] {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
    assert!(!text.contains("VIOLATED"), "{text}");
}

#[test]
fn a_summary_shows_violations_in_full_and_what_is_undecided() {
    let mut report = report(example(60));
    let mut bad = report.findings[0].clone();
    bad.verdict = Verdict::Violated(vec![Violation::at("key 1: a stale read", 0..20)]);
    let mut open = report.findings[0].clone();
    open.verdict = Verdict::Undecided("key 4: more than 50 configurations".to_owned());
    report.findings.push(open);
    assert!(summary(&report).contains("no violation, but 1 of 2 undecided"));
    assert!(!report.is_violated());
    report.findings.push(bad);
    report.timeline.violations.push((65 * SECOND, "member 2 ended with status 9".to_owned()));
    let text = summary(&report);
    for part in [
        "members: VIOLATED: 1 of 3 invariants",
        "VIOLATED register linearizable-register: key 1: a stale read (events 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, …)",
        "  from: a paper, section 3",
        "undecided register linearizable-register: key 4",
        "VIOLATED during the run, at 1:05: member 2 ended",
    ] {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
    assert!(report.is_violated());
}

#[test]
fn a_report_has_a_form_in_json() {
    let json = report(example(60)).to_json();
    assert_eq!(json["seed"], 17);
    assert_eq!(json["findings"][0]["verdict"]["holds"]["looked_at"], 12_345);
    assert_eq!(json["timeline"]["members"][2], 3);
    assert_eq!(json["timeline"]["faults"][0]["from"], 2 * SECOND);
}

/// The minimum and maximum `x` of the elements with this class, and their number.
fn extent(picture: &str, class: &str) -> (usize, f64, f64) {
    let wanted = format!("class=\"{class}\"");
    let elements = picture.split('<').filter(|element| element.contains(&wanted));
    let x = elements.filter_map(|element| {
        let rest = element.split_once(" x=\"")?.1;
        rest.split_once('"')?.0.parse::<f64>().ok()
    });
    x.fold((0, f64::MAX, f64::MIN), |(count, least, most), x| (count + 1, least.min(x), most.max(x)))
}

#[test]
fn a_picture_shows_all_that_happened_within_its_frame() {
    for seconds in [1, 60, 3600] {
        let mut timeline = example(seconds);
        timeline.violations.push((seconds * SECOND / 2, "two leaders & <one> term".to_owned()));
        // For visual inspection; the system cleans up the temporary directory.
        let picture = timeline_svg(&timeline, "seed 17");
        if let Some(folder) = std::env::var_os("COFFER_TEST_PICTURES") {
            std::fs::write(std::path::Path::new(&folder).join(format!("{seconds}.svg")), &picture).unwrap();
        }
        let terms = extent(&picture, "term0").0 + extent(&picture, "term1").0;
        // The legend has one too.
        assert_eq!(terms, timeline.leaders.len() + 1);
        for class in ["term0", "f0 bar", "lost", "refused", "silence"] {
            let (_, _, most) = extent(&picture, class);
            assert!(most <= 1200.0 - 24.0, "{seconds} s: {class} at {most}");
        }
        let skipped = timeline.faults.iter().filter(|fault| fault.outcome == "skipped").count();
        assert_eq!(picture.matches("class=\"skipped\"").count(), skipped + 1);
        assert!(picture.contains("two leaders &amp; &lt;one&gt; term"), "texts are escaped");
        assert!(picture.len() < 700_000, "{seconds} s: {} bytes", picture.len());
        assert!(!picture.contains("NaN") && !picture.contains("inf"));
    }
}

#[test]
fn a_picture_of_nothing_is_one() {
    let picture = timeline_svg(&Timeline::default(), "");
    assert!(picture.starts_with("<svg") && !picture.contains("NaN"));
}
