use std::assert_matches;
use std::io::Cursor;

use bson::doc;

use super::*;

fn read_all(text: &str, form: &TableForm) -> Result<(Vec<Document>, Vec<String>), String> {
    let reopen = || Ok(Box::new(Cursor::new(text.to_owned())) as Box<dyn Read>);
    read_with(text, form, Some(&reopen))
}

fn read_with(
    text: &str,
    form: &TableForm,
    reopen: Option<Reopen<'_>>,
) -> Result<(Vec<Document>, Vec<String>), String> {
    let mut found = Vec::new();
    let mut refused = Vec::new();
    let mut take = |entry| {
        match entry {
            Entry::Document(document) | Entry::Fixed(document) => found.push(document),
            Entry::Refused { why, .. } | Entry::Note(why) => refused.push(why),
            Entry::Skipped => refused.push("skipped".to_owned()),
        }
        Ok(())
    };
    read(text.as_bytes(), form, reopen, &mut take)?;
    Ok((found, refused))
}

#[test]
fn tables_are_read_as_people_save_them() {
    let expected = vec![
        doc! { "name": "Grün, Anna", "zip": "01067", "place": { "city": "Dresden", "floor": 3 } },
        doc! { "name": "say \"hi\"\nthere", "zip": "", "place": { "city": "", "floor": 1.5 } },
    ];
    let commas =
        "name,zip,place.city,place.floor\n\"Grün, Anna\",01067,Dresden,3\n\"say \"\"hi\"\"\nthere\",,,1.5\n";
    let others = [
        commas.replace("\"Grün, Anna\"", "\"Grün_ Anna\"").replace(',', ";").replace('_', ","),
        commas.replace("\"Grün, Anna\"", "\"Grün_ Anna\"").replace(',', "\t").replace('_', ","),
        format!("sep=,\r\n{commas}"),
        format!("{commas}\n,,,\n,,,\n"),
        commas.replace("floor\n", "floor,\n").replace("3\n", "3,\n").replace("1.5\n", "1.5,\n"),
        commas.trim_end().to_owned(),
    ];
    for text in others.iter().map(String::as_str).chain([commas]) {
        assert_eq!(read_all(text, &TableForm::default()), Ok((expected.clone(), vec![])), "{text}");
    }
    let plain = vec![doc! { "a": 1, "b": "x" }, doc! { "a": 2, "b": "y" }];
    for text in [
        "a,b\r\n1,x\r\n2,y\r\n",
        "a,b\r1,x\r2,y\r",
        "a, b\n1, x\n2, y\n",
        "\"a\", \"b\"\n1,x\n2,y\n",
        "\"a\",\"b\"\n\"1\",\"x\"\n\"2\",\"y\"",
    ] {
        assert_eq!(read_all(text, &TableForm::default()), Ok((plain.clone(), vec![])), "{text:?}");
    }
    assert_eq!(read_all("", &TableForm::default()), Ok((vec![], vec![])));
}

#[test]
fn a_space_before_one_quoted_name_is_no_part_of_it_and_values_keep_theirs() {
    let read = read_all("\"id\",\"name\", \"city\"\n1, Ada,\"Oslo\"\n", &TableForm::default());
    assert_eq!(read, Ok((vec![doc! { "id": 1, "name": " Ada", "city": "Oslo" }], vec![])));
}

#[test]
fn columns_with_indexes_become_arrays_on_request_and_are_pointed_out_otherwise() {
    let form = TableForm { has_arrays: true, ..TableForm::default() };
    let text =
        "tags,tags[0],tags[1],items[0].sku,m[1][0]\n,red,blue,A7,\n,,green,,5\nnone,,,,\nboth,red,,,\n";
    let (found, refused) = read_all(text, &form).unwrap();
    let expected = [
        doc! { "tags": ["red", "blue"], "items": [{ "sku": "A7" }] },
        doc! { "tags": [null, "green"], "m": [null, [5]] },
        doc! { "tags": "none" },
    ];
    assert_eq!(found, expected);
    assert_matches!(&refused[..], [only] if only.starts_with("line 5: the column 'tags[0]' conflicts"),
        "{refused:?}");
    assert!(read_all("a[99999999999999999999999]\n1\n", &form).unwrap_err().contains("index above"));

    let (found, notes) = read_all("tags[0],size[cm]\nred,4\n", &TableForm::default()).unwrap();
    assert_eq!(found, [doc! { "tags[0]": "red", "size[cm]": 4 }]);
    assert_matches!(&notes[..], [only] if only.contains("--array-columns"), "{notes:?}");
}

#[test]
fn what_is_likely_misread_is_named() {
    let csv = TableForm::default();
    let tsv = TableForm { delimiter: Some(b'\t'), ..TableForm::default() };
    for (text, form, note) in [
        ("item;cost\nx;2,5\ny;3\n", &csv, "in the column 'cost', cells like 4,5"),
        ("item,stock\nx,80\ny,\"2,100.5\"\n", &csv, "in the column 'stock'"),
        ("item,stock\nx,80\n", &tsv, "the single column 'item,stock'"),
    ] {
        let notes = read_all(text, form).unwrap().1;
        assert_matches!(&notes[..], [only] if only.contains(note), "{notes:?}");
    }
    assert!(read_all("\n```csv\na,b\n1,2\n```\n", &csv).unwrap_err().contains("fence"));
}

#[test]
fn a_title_is_skipped_and_its_lines_are_named() {
    let numbers = "name,city,amount\nAda,London,3\nBo,Oslo,4.5\n";
    let sparse = "id,name,note\n1,Ada,\n2,Bo,\n";
    let words = "name,city,country\nAda,London,UK\nBo,Oslo,NO\n";
    let pairs = "name,amount\nAda,3\nBo,4\n";
    let years = "country,2023,2024\nNO,1,2\nUK,3,4\n";
    let all = &[numbers, sparse, words, pairs][..];
    for (title, tables, lines) in [
        ("Account:,X\n", &[numbers, sparse, words, pairs, years, "id,name,city\n"][..], "line 1"),
        ("Account:,X,\n", all, "line 1"),
        ("Account:,X\nPeriod:,2024\nOwner:,Ada\nBank:,Y\n", all, "lines 1 to 4"),
        ("Statement,,\nAccount:,X,\n,,\nPeriod:,2024,\n,,\n", all, "lines 1 to 4"),
        ("From:,May,To:,June\n", all, "line 1"),
        ("Stock\n", &[numbers, sparse, pairs], "line 1"),
        ("\nStock\n\n", &[numbers, sparse, words, pairs, years], "line 2"),
        ("Stock,,\n", all, "line 1"),
        (",Stock,\n,,\n", &[numbers, sparse, words], "line 1"),
        ("\"Stock\nof May\",,\n", all, "line 1"),
        ("Account,X\nPeriod,2024\n", &[numbers, sparse], "lines 1 to 2"),
        ("Account,X,\n", &[numbers, sparse], "line 1"),
        ("Account,X\n\n", &[numbers, sparse, words], "line 1"),
        ("Stock, north, May, 2024\n", &[numbers, sparse, pairs], "line 1"),
        ("# Exported today,,\n", all, "line 1"),
        ("# Exported today\nAccount:,X\n", all, "lines 1 to 2"),
    ] {
        for table in tables {
            let (clean, _) = read_all(table, &TableForm::default()).unwrap();
            let header = title.lines().count() + 1;
            let note = format!("skipped {lines} as a title: the header is line {header}");
            for (separator, end) in [(",", "\n"), (";", "\r\n"), ("\t", "\r")] {
                let text = format!("{title}{table}").replace(',', separator).replace('\n', end);
                assert_eq!(
                    read_all(&text, &TableForm::default()),
                    Ok((clean.clone(), vec![note.clone()])),
                    "{text:?}"
                );
            }
        }
    }
}

#[test]
fn a_header_in_doubt_is_refused_before_any_row() {
    for (text, line) in [
        ("name,city\nAda,London,UK\nBo,Oslo,NO\n", 2),
        ("Account:,X\nname,city\nAda,London\n", 2),
        ("Account,X\n\nname,amount\nAda,3\n", 3),
        ("Account,X\nPeriod,May\ncountry,2023,2024\nNO,1,2\n", 3),
        ("name\nDoe, Jo\nRoe, Al\n", 2),
        ("tags\nred;blue\ngreen;red\n", 2),
        ("a,b\n1,2\n3,4\nx,y,z\n5,6,7\n", 4),
    ] {
        let error =
            read(text.as_bytes(), &TableForm::default(), None, &mut |entry| panic!("{text:?}: {entry:?}"));
        let why = format!("whether the header is line 1, or line {line} below a title");
        assert!(error.as_ref().is_err_and(|error| error.contains(&why)), "{text:?}: {error:?}");
    }
    let long_title = format!("{}id,name,city\n1,Ada,Oslo\n", "Account:,X\n".repeat(30));
    assert!(read_all(&long_title, &TableForm::default()).unwrap_err().starts_with("found no header"));
}

#[test]
fn a_first_row_that_is_the_header_is_not_taken_for_a_title() {
    for (text, first, documents, refused) in [
        ("Name:,City:\nAda,London\nBo,Oslo\n", "Name:", 2, 0),
        ("Time:,Event\n10:00,start\n", "Time:", 1, 0),
        ("field,value\nName:,Ada\nAge:,3\n", "field", 2, 0),
        (",,\n \nname,city\n\nAda,London\nBo,Oslo\n", "name", 2, 0),
        ("name,amount\r\r\nAda,none\r\r\nBo,3\r\r\n", "name", 2, 0),
        ("name,amount\nAda,1\n\nBo,none\nCy,3\n", "name", 3, 0),
        ("name\nAda\nBo;Cy\nDi\n", "name", 3, 0),
        ("name\nAda\nDoe, Jo\n", "name", 1, 1),
        ("id,tags\n1,a;b;c\n2,d;e;f\n", "id", 2, 0),
        ("id;text\n1;\"a, b\nc, d\ne, f\"\n", "id", 1, 0),
        ("a,b\n1,2,3\n4,5,6\n7,8\n", "a", 1, 2),
        ("name,city\nAda,London,UK\nBo,Oslo\n", "name", 1, 1),
        ("name,age,\nAda,3,check\nBo,4,\n", "name", 1, 1),
        ("\u{feff}\"a\",b\n1,2\n", "a", 1, 0),
    ] {
        let (found, said) = read_all(text, &TableForm::default()).unwrap();
        assert_eq!(found[0].keys().next().unwrap(), first, "{text:?}");
        assert_eq!((found.len(), said.len()), (documents, refused), "{text:?}: {said:?}");
    }
}

#[test]
fn names_types_and_blanks_are_as_they_were_told() {
    let form = TableForm {
        names: Some(vec!["a.int64()".into(), "b.string()".into()]),
        typed: true,
        ignore_blanks: true,
        ..TableForm::default()
    };
    let (found, refused) = read_all("1,2\n,3\nx,4\n5,\n", &form).unwrap();
    assert_eq!(found, [doc! { "a": 1_i64, "b": "2" }, doc! { "b": "3" }, doc! { "a": 5_i64 }]);
    assert_eq!(refused, ["line 3: expected a 64-bit integer in the column 'a'"]);
}

#[test]
fn rows_that_do_not_fit_are_refused_and_headers_that_cannot_be() {
    let (found, refused) = read_all("a,b,\n1,2\n3,4,\n5,6,7\n8\n", &TableForm::default()).unwrap();
    assert_eq!(found, [doc! { "a": 1, "b": 2 }, doc! { "a": 3, "b": 4 }]);
    assert_eq!(
        refused,
        ["line 4: column 3 has no name in the header", "line 5: found 1 value for 2 columns"]
    );
    let mut found = Vec::new();
    let mut take = |entry| {
        found.push(entry);
        Ok(())
    };
    let error =
        read("a,b\n1,2\n3,\"x\n5,6\n".as_bytes(), &TableForm::default(), None, &mut take).unwrap_err();
    assert!(error.starts_with("unclosed quote in line 3"), "{error}");
    assert_eq!(found, [Entry::Document(doc! { "a": 1, "b": 2 })]);
    for (text, why) in [
        ("a,a\n1,2\n", "duplicate column name 'a'"),
        ("a.b,a\n1,2\n", "'a.b' and 'a' conflict"),
        ("$a,b\n1,2\n", "invalid field name '$a'"),
    ] {
        let error = read_all(text, &TableForm::default()).unwrap_err();
        assert!(error.contains(why), "{text}: {error}");
    }
    let unnamed = TableForm { names: Some(vec![String::new()]), ..TableForm::default() };
    assert_eq!(read_all("1\n", &unnamed), Err("the table has no column names".to_owned()));
}

#[test]
fn what_is_guessed_about_a_table_is_said() {
    let ada = || doc! { "id": 1, "name": "Ada" };
    for (text, document, note) in [
        ("id|name\n1|Ada\n", ada(), None),
        ("id, name\n1, \"Ada\"\n", ada(), None),
        ("# From: till 3\n\n# Rows; all, of, them\nid,name\n1,Ada\n", ada(), Some("skipped lines 1 to 3")),
        ("# From: till 3\n#,name\n1,Ada\n", doc! { "#": 1, "name": "Ada" }, Some("skipped line 1")),
        ("#,name\n#1,Ada\n", doc! { "#": "#1", "name": "Ada" }, None),
        (",name\n0,Ada\n", doc! { "index": 0, "name": "Ada" }, Some("stored as 'index'")),
        (",name\n,Ada\n", doc! { "name": "Ada" }, None),
        ("code\n7E2\n7A2\n", doc! { "code": "7E2" }, Some("cells like 7E2 stayed text")),
        ("n;m\n1.200;1,500\n", doc! { "n": 1.2, "m": "1,500" }, Some("in the column 'm', cells like 4,5")),
    ] {
        let (found, said) = read_all(text, &TableForm::default()).unwrap();
        assert_eq!(found[0], document, "{text}");
        assert!(
            said.len() == usize::from(note.is_some()) && note.is_none_or(|note| said[0].contains(note)),
            "{said:?}"
        );
    }
    let (_, said) = read_all("n;m\n1.200;0,5\n", &TableForm::default()).unwrap();
    assert!(said[0].contains("in the column 'n', cells like 1.200 stayed text"), "{said:?}");
}

#[test]
fn the_other_cells_decide_whether_a_cell_in_doubt_is_a_number() {
    for (cell, other_row, number) in [
        ("1.200", "0,25;x", None),
        ("-12.345", "1.400,50 €;x", None),
        ("1.200", "1,500;x", None),
        ("1.200", "1.200.000;x", None),
        ("1.200", "80;0,25", None),
        ("1.200", "0.75;1,2", Some(1.2)),
        ("1.200", "1,400.50;x", Some(1.2)),
        ("1.200", "80;x", Some(1.2)),
        ("0.250", "0,25;x", Some(0.25)),
        ("12E3", "7A2;x", None),
        ("12e3", "1234;x", None),
        ("12E3", "45E1;x", None),
        ("12E3", "0.5;x", Some(12e3)),
        ("1.2E3", "7;x", Some(1.2e3)),
        ("1e-3", "7;x", Some(1e-3)),
        ("1.10", "1.9.2;x", None),
        ("1.10", "n/a;x", Some(1.1)),
        ("Infinity", "Alien;x", None),
        ("Infinity", "7;x", Some(f64::INFINITY)),
    ] {
        let expected = number.map_or_else(|| cell.into(), Bson::Double);
        let form = TableForm { delimiter: Some(b';'), ..TableForm::default() };
        for (text, at) in
            [(format!("a;b\n{cell};x\n{other_row}\n"), 0), (format!("a;b\n{other_row}\n{cell};x\n"), 1)]
        {
            let from_file = read_all(&text, &form).unwrap();
            assert_eq!(from_file.0[at].get("a"), Some(&expected), "{text}");
            assert_eq!(read_with(&text, &form, None).unwrap(), from_file, "{text}");
        }
    }
}

#[test]
fn the_last_row_of_a_file_counts_and_a_pipe_stops_where_it_was_misread() {
    let text = format!("item;weight\ntea;1.200\n{}jam;0,25\n", "rye;80\n".repeat(5000));
    let (found, _) = read_all(&text, &TableForm::default()).unwrap();
    assert_eq!((found.len(), &found[0]), (5002, &doc! { "item": "tea", "weight": "1.200" }));
    let error = read_with(&text, &TableForm::default(), None).unwrap_err();
    assert!(
        error.contains("1.200 in the column 'weight' were imported as numbers from line 2 on"),
        "{error}"
    );
}

#[test]
fn a_cell_of_another_type_gets_the_grace_that_was_asked_for() {
    let read = |grace| {
        let form = TableForm { typed: true, grace: Some(grace), ..TableForm::default() };
        read_all("a.int32(),b.string()\n1.5,y\n", &form)
    };
    assert_eq!(read(ParseGrace::AutoCast), Ok((vec![doc! { "a": 1.5, "b": "y" }], vec![])));
    assert_eq!(read(ParseGrace::SkipField), Ok((vec![doc! { "b": "y" }], vec![])));
    assert_eq!(read(ParseGrace::SkipRow), Ok((vec![], vec!["skipped".to_owned()])));
    assert!(read(ParseGrace::Stop).unwrap_err().starts_with("line 2: expected a 32-bit integer"));
}
