//! What each analyzer makes of a text.

use bson::{Bson, Document, bson, doc};

use super::{Index, assert_matches, of_texts, on_t};
use crate::{
    Format, IndexKind,
    analysis::{Analyzer, Analyzers},
    counters::FieldTotals,
    keys::{self, ROOT, Role},
    options::Options,
};

fn named(name: &str, custom: &[Bson]) -> Analyzer {
    let given = doc! { "analyzer": name };
    let options = Options::of("a test", &given, &["analyzer"]).unwrap();
    Analyzers::parse(Format::Third, custom).unwrap().named_by(&options, "analyzer").unwrap().unwrap()
}

/// The positions with `|` between them, and the terms of one position with `/`.
fn terms(analyzer: &Analyzer, text: &str) -> String {
    Vec::from_iter(analyzer.terms(text).unwrap().into_iter().map(|slot| slot.terms.join("/"))).join("|")
}

fn custom(character_filters: Bson, tokenizer: Document, token_filters: Bson) -> Bson {
    bson!({ "name": "own", "charFilters": character_filters, "tokenizer": tokenizer, "tokenFilters": token_filters })
}

#[test]
fn built_in_analyzers_split_and_change_words() {
    for (name, text, expected) in [
        ("standard", "The Café's e-mail: 3.14, ΟΔΟΣ", "the|café's|e|mail|3.14|οδοσ"),
        ("standard", "東京 カタカナ", "東|京|カタカナ"),
        ("standard", "I ❤️ pizza🍕 🇩🇪 ½ ภาษาไทย", "i|❤️|pizza|🍕|🇩🇪|ภาษาไทย"),
        ("simple", "R2D2's Café", "r|d|s|café"),
        ("whitespace", "One,\ttwo\u{a0}three", "One,|two\u{a0}three"),
        ("keyword", "New York", "New York"),
        ("cjk", "東京都の ＴＶ and 山 ｶﾀｶﾅ", "東京|京都|都の|tv|山|カタ|タカ|カナ"),
        ("english", "The dog's running foxes generalizations", "dog|run|fox|gener"),
        ("french", "l'hôtel et les chevaux", "hotel|cheval"),
        ("german", "die Häuser", "haus"),
        ("italian", "dell'università ragazzi", "universit|ragazz"),
        ("portuguese", "os corações", "coraca"),
        ("spanish", "las canciones y luces", "cancion|luz"),
    ] {
        assert_eq!(terms(&named(&format!("lucene.{name}"), &[]), text), expected);
    }
}

#[test]
fn words_are_found_without_their_accents() {
    for (language, written, typed) in
        [("french", "hôtel", "hotel"), ("portuguese", "crédito", "credito"), ("german", "Müller", "Mueller")]
    {
        let index =
            of_texts(doc! { "type": "string", "analyzer": format!("lucene.{language}") }, &[written, typed]);
        assert_matches(
            &index,
            &[(on_t("text", typed, doc! {}), &[0, 1]), (on_t("text", written, doc! {}), &[0, 1])],
        );
    }
}

#[test]
fn tokenizers_split_texts() {
    for (tokenizer, text, expected) in [
        (doc! { "type": "standard", "maxTokenLength": 3 }, "Hello, you", "Hel|lo|you"),
        (doc! { "type": "whitespace" }, "a-b  c", "a-b|c"),
        (doc! { "type": "keyword" }, "a b", "a b"),
        (
            doc! { "type": "regexSplit", "pattern": r"\<\p{Alnum}*\>|\Q.*\E|\h|\p{Punct}" },
            "a<b1>c.*d e$f",
            "a|c|d|e|f",
        ),
        (
            doc! { "type": "regexSplit", "pattern": r"\p{InCombiningDiacriticalMarks}|\R|[+--]+|\p{javaUpperCase}\Z" },
            "a\u{301}b\r\nc+,-DeF",
            "a|b|c|De",
        ),
        (doc! { "type": "edgeGram", "minGram": 2, "maxGram": 4 }, "é b cd", "é |é b|é b "),
        (doc! { "type": "nGram", "minGram": 2, "maxGram": 3 }, "abcd", "ab|abc|bc|bcd|cd"),
        (doc! { "type": "regexSplit", "pattern": "[-. ]+" }, "-12-34. 5", "12|34|5"),
        (doc! { "type": "regexCaptureGroup", "pattern": r"#(\w+)", "group": 1 }, "a #b #cdé", "b|cd"),
        (
            doc! { "type": "uaxUrlEmail" },
            "Ask ada@example.org, https://example.org/a-b.",
            "Ask|ada@example.org|https://example.org/a-b",
        ),
    ] {
        assert_eq!(terms(&named("own", &[custom(bson!([]), tokenizer, bson!([]))]), text), expected);
    }
}

#[test]
fn token_filters_change_tokens() {
    for (filters, text, expected) in [
        (bson!([{ "type": "lowercase" }, { "type": "reverse" }]), "AbÇ", "çba"),
        (bson!([{ "type": "asciiFolding" }]), "Łódź Æon мой", "Lodz|AEon|мой"),
        (bson!([{ "type": "asciiFolding", "originalTokens": "include" }]), "é a", "e/é|a"),
        (bson!([{ "type": "icuFolding" }]), "ＳØREN Straße Ἀθῆναι", "soren|strasse|αθηναι"),
        (bson!([{ "type": "icuNormalizer", "normalizationForm": "nfkc" }]), "ﬁ²", "fi2"),
        (bson!([{ "type": "length", "min": 2, "max": 3 }]), "a bb cccc", "bb"),
        (bson!([{ "type": "stopword", "tokens": ["The"] }]), "the THE end", "end"),
        (bson!([{ "type": "englishPossessive" }, { "type": "porterStemming" }]), "dog's ponies", "dog|poni"),
        (
            bson!([{ "type": "keywordRepeat" }, { "type": "snowballStemming", "stemmerName": "english" }]),
            "runs",
            "run/runs",
        ),
        (
            bson!([{ "type": "edgeGram", "minGram": 2, "maxGram": 3, "termNotInBounds": "include" }]),
            "a abcd",
            "a|ab/abc/abcd",
        ),
        (bson!([{ "type": "nGram", "minGram": 2, "maxGram": 2 }]), "a abc", "ab/bc"),
        (
            bson!([{ "type": "regex", "pattern": r"(\d)", "replacement": r"$1x\$", "matches": "first" }]),
            "a12",
            "a1x$2",
        ),
        (
            bson!([{ "type": "shingle", "minShingleSize": 2, "maxShingleSize": 3 }]),
            "a b c",
            "a/a b/a b c|b/b c|c",
        ),
        (
            bson!([{ "type": "wordDelimiterGraph" }, { "type": "flattenGraph" }]),
            "Wi-Fi's PowerShot500 x",
            "Wi|Fi|Power|Shot|500|x",
        ),
        (
            bson!([{ "type": "wordDelimiterGraph", "delimiterOptions": { "concatenateWords": true } }]),
            "wi-fi",
            "wi/wifi|fi",
        ),
    ] {
        assert_eq!(
            terms(&named("own", &[custom(bson!([]), doc! { "type": "whitespace" }, filters)]), text),
            expected
        );
    }
}

#[test]
fn character_filters_change_the_text_and_keep_its_offsets() {
    let html = "<P title='a>b'>Caf&eacute; <b>bo</b>ld</p>x<script>if (a < b) c</script><!-- no --> 1 < 2";
    for (filter, text, expected) in [
        (bson!({ "type": "htmlStrip" }), html, "Café=Caf&eacute;|bold=bo</b>ld|x=x|1=1|2=2"),
        (
            bson!({ "type": "htmlStrip" }),
            "<title><![CDATA[news]]></title><![CDATA[a > <i> &lt;]]> b<![CDATA[]]>c <![CDATA[open",
            "news=news|a=a|i=i|lt=lt|bc=b<![CDATA[]]>c|open=open",
        ),
        (
            bson!({ "type": "mapping", "mappings": { "-": "", "&": " and " } }),
            "1-2 a&b",
            "12=1-2|a=a|and=&|b=b",
        ),
        (bson!({ "type": "icuNormalize" }), "ＡB Maße c", "ab=ＡB|masse=Maße|c=c"),
    ] {
        let mut found = Vec::new();
        let analyzer = named("own", &[custom(bson!([filter]), doc! { "type": "standard" }, bson!([]))]);
        let analysis = analyzer.analyze(text, &mut |token| {
            found.push(format!("{}={}", token.term, &text[token.start..token.end]));
            std::ops::ControlFlow::Continue(())
        });
        assert_eq!((analysis.is_continue(), found.join("|").as_str()), (true, expected));
    }
}

#[test]
fn filters_that_multiply_each_other_leave_a_document_out() {
    let grams = bson!({ "type": "nGram", "minGram": 1, "maxGram": 200 });
    let filters = bson!([&grams, &grams, &grams, &grams, { "type": "length", "min": 500, "max": 500 }]);
    let analyzers = [custom(bson!([]), doc! { "type": "keyword" }, filters)];
    let definition =
        doc! { "analyzers": analyzers.to_vec(), "analyzer": "own", "mappings": { "dynamic": true } };
    let index =
        Index::new(IndexKind::Text, definition).with([doc! { "t": "a".repeat(200) }, doc! { "t": "ab" }]);
    assert_eq!((index.totals().documents, index.totals().unfit), (2, 1));
}

/// An index of `texts` at the path `t`, which have the custom `analyzer`. Queries are split at white space.
fn with_analyzer(format: Format, analyzer: &Bson, texts: &[&str]) -> Index {
    let field = doc! { "type": "string", "analyzer": "own", "searchAnalyzer": "lucene.whitespace" };
    let definition = doc! { "analyzers": [analyzer], "mappings": { "fields": { "t": field } } };
    Index::with_format(IndexKind::Text, format, definition).with(texts.iter().map(|text| doc! { "t": text }))
}

#[test]
fn shingles_keep_the_single_tokens_from_the_third_format_on() {
    let filters = bson!([
        { "type": "shingle", "minShingleSize": 2, "maxShingleSize": 3 },
        { "type": "edgeGram", "minGram": 2, "maxGram": 15 },
    ]);
    let analyzer = custom(bson!([]), doc! { "type": "whitespace" }, filters);
    let [second, third] = [Format::Second, Format::Third]
        .map(|format| with_analyzer(format, &analyzer, &["pat@example.com", "write to our pat@example.com"]));
    assert_matches(&second, &[(on_t("text", "pat@ex", doc! {}), &[])]);
    assert_matches(&third, &[(on_t("text", "pat@ex", doc! {}), &[0, 1])]);
    let totals = FieldTotals::read(&third.keys, &keys::field(ROOT, "t", Role::Words, "")).unwrap();
    assert_eq!(totals.words, 5, "shingles make no field longer");
    assert!(
        second.definition.is_outdated_by(Format::Third) && !third.definition.is_outdated_by(Format::Third)
    );
}

#[test]
fn cdata_is_text_from_the_third_format_on() {
    let analyzer = custom(bson!([{ "type": "htmlStrip" }]), doc! { "type": "standard" }, bson!([]));
    let [second, third] = [Format::Second, Format::Third]
        .map(|format| with_analyzer(format, &analyzer, &["<title><![CDATA[news]]></title>"]));
    assert_matches(&second, &[(on_t("text", "news", doc! {}), &[])]);
    assert_matches(&third, &[(on_t("text", "news", doc! {}), &[0])]);
    assert!(
        second.definition.is_outdated_by(Format::Third) && !second.definition.is_outdated_by(Format::Second)
    );
}

#[test]
fn a_joined_form_can_equal_its_token_from_the_third_format_on() {
    let filter = bson!({ "type": "wordDelimiterGraph", "delimiterOptions": { "concatenateWords": true } });
    let analyzer = custom(bson!([]), doc! { "type": "whitespace" }, bson!([filter]));
    let [second, third] = [Format::Second, Format::Third]
        .map(|format| with_analyzer(format, &analyzer, &["PowerShot", "Power-Shot"]));
    assert_matches(&second, &[(on_t("text", "PowerShot", doc! {}), &[1])]);
    assert_matches(&third, &[(on_t("text", "PowerShot", doc! {}), &[0, 1])]);
    assert!(second.definition.is_outdated_by(Format::Third));
}

#[test]
fn the_third_format_changes_no_index_with_other_filters() {
    let filters = bson!([
        { "type": "wordDelimiterGraph", "delimiterOptions": { "preserveOriginal": true, "concatenateAll": true } },
        { "type": "nGram", "minGram": 2, "maxGram": 3 },
    ]);
    let analyzer = custom(bson!([]), doc! { "type": "whitespace" }, filters);
    let [second, third] =
        [Format::Second, Format::Third].map(|format| with_analyzer(format, &analyzer, &["a Wi-Fi-6 router"]));
    assert_eq!(second.keys.values, third.keys.values);
    assert!(!second.definition.is_outdated_by(Format::Third));
}
