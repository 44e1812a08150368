//! `coffer` with input files in many formats, and its output files.

use crate::support;

use std::fs::{self, File, Permissions};
use std::io::{Read, Write};
use std::os::unix::fs::{FileTypeExt, PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, Stdio};

use bson::{DateTime, Document, doc};
use support::FakeMember;
use support::run::{failed, json, out, run, run_reading, text};

const TWO: &str = "{\"_id\":{\"$numberInt\":\"1\"}}\n{\"_id\":{\"$numberInt\":\"2\"}}\n";

async fn with_two() -> FakeMember {
    let member = FakeMember::start(1).await;
    out(&run(&member, &["insert", "d.c", "[{\"_id\": 1}, {\"_id\": 2}]"]).await);
    member
}

/// Runs `coffer` with its standard output in `file`, as a shell does; returns its standard error.
async fn run_into(member: &FakeMember, arguments: &[&str], file: File) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_coffer"));
    command.env("COFFER_ENDPOINTS", &member.address).args(arguments);
    let child = command.stdout(file).stderr(Stdio::piped()).stdin(Stdio::null()).spawn().unwrap();
    let output = tokio::task::spawn_blocking(|| child.wait_with_output().unwrap()).await.unwrap();
    assert!(output.status.success(), "{output:?}");
    text(&output.stderr)
}

#[tokio::test]
async fn an_export_goes_where_the_path_leads() {
    let member = with_two().await;
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let path = |name: &str| at(name).to_str().unwrap().to_owned();

    // Standard output, under each of its names, contains only documents.
    for name in ["/dev/stdout", "/dev/fd/1", "/proc/self/fd/1", "-"] {
        let mut file = File::create(at("redirected")).unwrap();
        file.write_all(b"before\n").unwrap();
        assert_eq!(
            run_into(&member, &["export", "d.c", name], file.try_clone().unwrap()).await,
            "",
            "{name}"
        );
        // The shell continues with the same file.
        file.write_all(b"after\n").unwrap();
        assert_eq!(fs::read_to_string(at("redirected")).unwrap(), format!("before\n{TWO}after\n"), "{name}");
        assert_eq!(out(&run(&member, &["export", "d.c", name]).await), TWO, "{name}, a pipe");
    }
    let redirected = File::create(at("redirected")).unwrap();
    run_into(&member, &["export", "d.c", &path("redirected")], redirected).await;
    assert_eq!(fs::read_to_string(at("redirected")).unwrap(), TWO, "the file that standard output is");
    assert!(!Path::new("-").exists());

    // A symlink stays one, and the file keeps its permissions.
    fs::write(at("secret"), "old").unwrap();
    fs::set_permissions(at("secret"), Permissions::from_mode(0o600)).unwrap();
    symlink("secret", at("link")).unwrap();
    out(&run(&member, &["export", "d.c", &path("link")]).await);
    assert!(at("link").is_symlink());
    assert_eq!(fs::read_to_string(at("secret")).unwrap(), TWO);
    assert_eq!(fs::metadata(at("secret")).unwrap().permissions().mode() & 0o777, 0o600);

    // A pipe stays one, and its reader gets the documents.
    assert!(Command::new("mkfifo").arg(at("pipe")).status().unwrap().success());
    let pipe = at("pipe");
    let reader = tokio::task::spawn_blocking(move || fs::read_to_string(pipe).unwrap());
    assert!(out(&run(&member, &["export", "d.c", &path("pipe")]).await).starts_with("wrote 2 documents"));
    assert_eq!(reader.await.unwrap(), TWO);
    assert!(fs::metadata(at("pipe")).unwrap().file_type().is_fifo());

    let output = run(&member, &["export", "d.c", "/dev/full"]).await;
    assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
    assert!(fs::metadata("/dev/full").unwrap().file_type().is_char_device());
    failed(&run(&member, &["export", "d.c", folder.path().to_str().unwrap()]).await, 2, "is a directory");
    failed(&run(&member, &["export", "d.c", &path("no/folder")]).await, 2, "cannot write");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 4, "nothing is left beside them");
}

#[tokio::test]
async fn an_export_of_a_mistyped_name_fails_and_keeps_the_file() {
    let member = FakeMember::start(1).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("orders.json");
    let export = ["export", "shop.order", file.to_str().unwrap()];
    let list = |found: Vec<Document>| {
        member.answer_commands([], doc! { "cursor": { "firstBatch": found }, "ok": 1.0 })
    };
    fs::write(&file, TWO).unwrap();
    list(vec![]);
    failed(&run(&member, &export).await, 1, "there is no collection shop.order");
    failed(&run(&member, &export[..2]).await, 1, "there is no collection shop.order");
    assert_eq!(fs::read_to_string(&file).unwrap(), TWO);

    list(vec![doc! { "name": "order" }]);
    assert!(out(&run(&member, &export).await).starts_with("wrote 0 documents"));
    assert_eq!(fs::read_to_string(&file).unwrap(), "");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
}

#[tokio::test]
async fn output_that_cannot_be_written_is_a_failure_of_every_command() {
    let member = with_two().await;
    for arguments in
        [&["completions", "bash"][..], &["find", "d.c"], &["export", "d.c"], &["db", "list"], &["explain"]]
    {
        let mut command = Command::new(env!("CARGO_BIN_EXE_coffer"));
        command.env("COFFER_ENDPOINTS", &member.address).args(arguments);
        command.stdout(File::options().write(true).open("/dev/full").unwrap()).stderr(Stdio::piped());
        let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
        assert_eq!(output.status.code(), Some(1), "{arguments:?}");
        assert!(text(&output.stderr).contains("cannot write the result"), "{arguments:?}");
    }
}

#[tokio::test]
async fn arguments_are_read_from_files_and_pipes_as_people_have_them() {
    let member = with_two().await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("filter.json");
    let argument = format!("@{}", file.display());
    let filter = "{\"_id\": 2}\r\n";
    let utf16: Vec<u8> = format!("\u{feff}{filter}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [filter.as_bytes().to_vec(), format!("\u{feff}{filter}").into_bytes(), utf16] {
        fs::write(&file, bytes).unwrap();
        assert_eq!(out(&run(&member, &["find", "d.c", &argument]).await), "{\"_id\":2}\n");
    }
    assert_eq!(out(&run_reading(&member, &["find", "d.c", "@/dev/stdin"], filter).await), "{\"_id\":2}\n");
    assert_eq!(out(&run_reading(&member, &["find", "d.c", "-"], filter).await), "{\"_id\":2}\n");
    let twice = run_reading(&member, &["find", "d.c", "-", "--sort", "-"], "{}").await;
    failed(&twice, 2, "cannot read the sort from standard input, which another argument uses");
    fs::write(&file, b"{\"a\": \"\xe9\"}").unwrap();
    failed(&run(&member, &["find", "d.c", &argument]).await, 2, "not UTF-8");
}

#[tokio::test]
async fn a_doubled_name_changes_nothing() {
    let member = with_two().await;
    let twice = "{\"_id\": 1, \"_id\": 2}";
    let set = "{\"$set\": {\"a\": 1}, \"$set\": {\"b\": 1}}";
    let bulk = format!("{{\"deleteMany\": {{\"filter\": {twice}}}}}");
    for arguments in [
        &["delete", "d.c", twice, "--many", "--yes"][..],
        &["update", "d.c", "{}", set],
        &["find-and-modify", "d.c", "{}", set],
        &["find", "d.c", twice],
        &["insert", "d.c", twice],
        &["bulk", "d.c", &bulk],
        &["run-command", "d", "{\"drop\": \"a\", \"drop\": \"b\"}"],
        &["aggregate", "d.c", "[{\"$match\": {\"a\": 1, \"a\": 2}}]"],
    ] {
        failed(&run(&member, arguments).await, 2, "duplicate name");
    }
    assert_eq!((member.stored().len(), member.commands().len()), (2, 0));
}

#[tokio::test]
async fn an_import_stores_all_but_what_cannot_be_stored() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("x.json");
    let rest = folder.path().join("rest.json");
    let lines: Vec<String> = (1..=260)
        .map(|id| match id {
            101 => "{\"_id\": [1], \"n\": 101}".to_owned(),
            251 => "{\"_id\": 251, \"a\": 1, \"a\": 2}".to_owned(),
            252 => "{\"_id\": 252, \"a\": {\"$oid\": \"x\"}}".to_owned(),
            _ => format!("{{\"_id\": {id}}}"),
        })
        .collect();
    fs::write(&file, lines.join("\n")).unwrap();
    let member = FakeMember::start(1).await;
    let import =
        ["import", "d.c", file.to_str().unwrap(), "--batch", "100", "--refused", rest.to_str().unwrap()];
    let output = run(&member, &import).await;
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stdout).starts_with("260 documents: 257 inserted, 0 already there, 3 refused"));
    let said = text(&output.stderr);
    for why in ["document 101: ", "document 251: duplicate name 'a'", "document 252: $oid must be written"] {
        assert!(said.contains(why), "{said}");
    }
    assert!(said.contains("refused documents are in") && !said.contains("repeat"), "{said}");
    assert_eq!(member.stored().len(), 257);
    let refused = fs::read_to_string(&rest).unwrap();
    let mut refused: Vec<&str> = refused.lines().collect();
    refused.sort_unstable();
    let first = "{\"_id\":[{\"$numberInt\":\"1\"}],\"n\":{\"$numberInt\":\"101\"}}";
    assert_eq!(refused, [&lines[250], &lines[251], first]);

    // Again: no duplicates, and the same rejections.
    let output = run(&member, &import).await;
    assert!(text(&output.stdout).starts_with("260 documents: 0 inserted, 257 already there, 3 refused"));

    let rest = rest.to_str().unwrap();
    let same = run(&member, &["import", "d.c", rest, "--refused", rest]).await;
    failed(&same, 2, "--refused must not be the imported file");
    // Corrected: nothing is rejected, and the file shows that.
    let fixed = "{\"_id\": 101}\n";
    assert!(
        out(&run_reading(&member, &["import", "d.c", "-", "--refused", rest], fixed).await)
            .starts_with("1 document:")
    );
    assert_eq!(fs::read_to_string(rest).unwrap(), "");
    let member = FakeMember::start(1).await;
    let output = run(&member, &["insert", "d.c", "--unordered", "{\"_id\": [1]}", "{\"_id\": 2}"]).await;
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(1), "2\n".into()));
    assert_eq!(member.stored(), [doc! { "_id": 2 }]);
}

#[tokio::test]
async fn dates_survive_an_export_in_either_form() {
    let member = FakeMember::start(1).await;
    let document = doc! {
        "_id": 1, "far": DateTime::from_millis(253_402_300_800_000), "most": DateTime::MAX, "least": DateTime::MIN,
    };
    let insert = "{\"_id\": 1, \"far\": {\"$date\": {\"$numberLong\": \"253402300800000\"}}, \
                  \"most\": {\"$date\": {\"$numberLong\": \"9223372036854775807\"}}, \
                  \"least\": {\"$date\": {\"$numberLong\": \"-9223372036854775808\"}}}";
    out(&run(&member, &["insert", "d.c", insert]).await);
    assert_eq!(member.stored(), std::slice::from_ref(&document));
    let found = out(&run(&member, &["find", "d.c"]).await);
    assert!(found.contains("\"far\":{\"$date\":{\"$numberLong\":\"253402300800000\"}}"), "{found}");
    for form in [&["export", "d.c", "--relaxed"][..], &["export", "d.c"]] {
        let exported = out(&run(&member, form).await);
        let other = FakeMember::start(1).await;
        out(&run_reading(&other, &["import", "d.c", "-"], &exported).await);
        assert_eq!(other.stored(), std::slice::from_ref(&document));
    }
}

fn packed(text: &str) -> Vec<u8> {
    let mut packed = Vec::new();
    flate2::read::GzEncoder::new(text.as_bytes(), flate2::Compression::fast())
        .read_to_end(&mut packed)
        .unwrap();
    packed
}

#[tokio::test]
async fn files_are_imported_as_people_save_them() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("x");
    let path = file.to_str().unwrap();
    let import = async |bytes: &[u8], more: &[&str]| {
        let member = FakeMember::start(1).await;
        fs::write(&file, bytes).unwrap();
        let output = run(&member, &[&["import", "d.c", path, "--output", "json"][..], more].concat()).await;
        (member.stored(), output)
    };
    let json_lines = "{\"_id\": 1, \"name\": \"Müller\"}\r\n{\"_id\": 2, \"name\": \"x\"}\r\n";
    let table = "_id,name\r\n1,Müller\r\n2,x\r\n";
    let expected: Vec<Document> = vec![doc! { "_id": 1, "name": "Müller" }, doc! { "_id": 2, "name": "x" }];
    let csv = &["--type", "csv", "--headerline"][..];
    let tsv = &["--type", "tsv", "--headerline"][..];
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    let latin = |text: &str| -> Vec<u8> { text.chars().map(|letter| letter as u8).collect() };
    let fields = &["--type", "csv", "--fields", "_id.int32(),name.string()", "--columnsHaveTypes"][..];
    for (what, bytes, more) in [
        ("marked", format!("\u{feff}{json_lines}").into_bytes(), &[][..]),
        ("UTF-16", utf16(json_lines), &[]),
        ("packed", packed(json_lines), &[]),
        ("a code page", latin(json_lines), &["--encoding", "latin1"]),
        ("CSV", table.into(), csv),
        ("marked CSV", format!("\u{feff}{table}").into_bytes(), csv),
        ("packed CSV", packed(table), csv),
        ("semicolons", table.replace(',', ";").into_bytes(), csv),
        ("Unicode text of Excel", utf16(&table.replace(',', "\t")), tsv),
        ("types", table["_id,name\r\n".len()..].into(), fields),
    ] {
        let (stored, output) = import(&bytes, more).await;
        assert_eq!(json(&output)["inserted"], 2, "{what}");
        assert_eq!(stored, expected, "{what}");
    }
    for (bytes, more, why) in [
        (latin(json_lines), &[][..], "--encoding windows-1252"),
        (latin(table), csv, "--encoding windows-1252"),
        (table.into(), &[], "--type csv --headerline"),
        (b"PK\x03\x04\x14\0\0\0".to_vec(), &[], "expected JSON text"),
        (b"PK\x03\x04\x14\0\0\0\n1\n".to_vec(), csv, "not text"),
        (b"%PDF-1.4\n1 0 obj\n\xe2\xe3\xcf\xd3\n".to_vec(), csv, "line 3 is not UTF-8"),
        (doc! { "_id": 1 }.to_vec().unwrap(), &[], "expected JSON text"),
        (doc! { "_id": 1 }.to_vec().unwrap(), csv, "not text"),
        (utf16(json_lines)[2..].to_vec(), &[], "line 1 column 2"),
        (utf16("a,b\n1,2\n")[2..].to_vec(), csv, "not text"),
        (utf16("a,b\n1,2\n")[2..].to_vec(), &["--type", "csv", "--fields", "a,b"], "not text"),
        (b"a,b\nx,y,z\nu,v,w\n".to_vec(), csv, "cannot tell whether the header is line 1"),
        (b"[{_id: 1}]".to_vec(), &[], "line 1"),
        (table.into(), &["--type", "csv"], "--headerline"),
        (table.into(), &["--headerline"], "--type csv"),
        (table.into(), &["--type", "csv", "--headerline", "--encoding", "odd"], "windows-1252"),
    ] {
        let (stored, output) = import(&bytes, more).await;
        assert_eq!((stored, output.status.code()), (vec![], Some(2)), "{output:?}");
        assert!(text(&output.stderr).contains(why), "{why}: {}", text(&output.stderr));
    }
    let (stored, output) = import(format!("Account:,X\r\nPeriod:,May\r\n{table}").as_bytes(), csv).await;
    assert_eq!(stored, expected);
    assert!(output.status.success() && text(&output.stderr).contains("skipped lines 1 to 2"), "{output:?}");
    let (stored, output) = import(br#"{"_id": 1, "a": "cut \ud83d"}"#, &[]).await;
    assert_eq!(stored, [doc! { "_id": 1, "a": "cut \u{fffd}" }]);
    assert!(output.status.success() && text(&output.stderr).contains("by U+FFFD in"), "{output:?}");
}
