use std::fs;
use std::path::{Path, PathBuf};

use super::*;

const ARN: &str = "arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";
const CLUSTER: &str = "6b1f0c7e-5d3a-4c7e-9a55-0d5f3b7a2c11";

fn sample() -> String {
    format!(
        r#"
        [cluster]
        id = "{CLUSTER}"
        member_id = 1
        members = [{{ id = 1, address = "127.0.0.1:27101" }}]
        [storage]
        data_dir = "/tmp/coffer"
        [encryption]
        provider = "local"
        cmk_arn = "{ARN}"
        local_dir = "/tmp/kms"
        "#
    )
}

struct Files {
    dir: tempfile::TempDir,
}

impl Files {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap() }
    }

    fn write(&self, text: &str) -> PathBuf {
        let path = self.dir.path().join("cofferd.toml");
        fs::write(&path, text).unwrap();
        path
    }
}

fn load(text: &str) -> Result<Config, ConfigError> {
    load_with(text, &[], &[])
}

fn load_with(text: &str, env: &[(&str, &str)], set: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let files = Files::new();
    let own = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    };
    Config::load(Some(&files.write(text)), own(env), &own(set))
}

fn error(text: &str) -> String {
    load(text).unwrap_err().to_string()
}

fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

#[test]
fn the_documented_file_has_every_option_at_its_default() {
    let text = fs::read_to_string(repository("config/cofferd.toml")).unwrap();
    let written: toml::Table = text.parse().unwrap();
    assert_eq!(&written, unknown::known());
    let parsed: Config = toml::from_str(&text).unwrap();
    assert_eq!(parsed, Config::default());
}

#[test]
fn every_option_of_the_documented_file_has_a_reason_above_it() {
    let text = fs::read_to_string(repository("config/cofferd.toml")).unwrap();
    let mut above = "";
    for line in text.lines() {
        let option = line.contains(" = ") && !line.starts_with('#');
        assert!(!option || above.starts_with('#'), "`{line}` has no comment above it");
        above = line;
    }
}

#[test]
fn the_files_of_the_local_replica_set_are_valid() {
    let members: Vec<_> = (1..=3)
        .map(|id| {
            let path = repository(&format!("config/local/member-{id}.toml"));
            let error = Config::load(Some(&path), [], &[]).unwrap_err().to_string();
            assert!(error.contains("encryption.cmk_arn"), "{error}");
            let cmk = ("COFFER_ENCRYPTION__CMK_ARN".to_owned(), ARN.to_owned());
            let config = Config::load(Some(&path), [cmk], &[]).unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(config.cluster.member_id, id);
            assert_eq!(config.advertised_address(), format!("127.0.0.1:{}", 27100 + id));
            assert_eq!(config.encryption.provider, Provider::Local);
            config
        })
        .collect();
    assert!(members.iter().all(|member| member.cluster.id == members[0].cluster.id));
    assert!(members.iter().all(|member| member.cluster.members == members[0].cluster.members));
    assert!(members.iter().all(|member| member.encryption == members[0].encryption));
}

#[test]
fn the_production_example_is_valid() {
    let config = Config::load(Some(&repository("config/production.toml")), [], &[]);
    let config = config.unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(config.encryption.provider, Provider::Aws);
    assert!(config.encryption.region_list().len() > 1);
}

#[test]
fn what_is_dumped_can_be_read_again() {
    let config = load(&sample()).unwrap();
    assert_eq!(load(&config.to_toml()).unwrap(), config);
}

#[test]
fn relative_paths_in_a_file_are_from_its_directory() {
    let files = Files::new();
    let text = sample().replace("/tmp/coffer", "data/one").replace("/tmp/kms", "../kms");
    let path = files.write(&text);
    let config = Config::load(Some(&path), [], &[]).unwrap();
    assert_eq!(config.storage.data_dir, files.dir.path().join("data/one"));
    assert_eq!(config.encryption.local_dir, files.dir.path().join("../kms"));
    // Also where the file itself is named from the working directory.
    let here = std::env::current_dir().unwrap();
    let up: PathBuf = here.components().skip(1).map(|_| "..").collect();
    let config = Config::load(Some(&up.join(path.strip_prefix("/").unwrap())), [], &[]).unwrap();
    assert!(config.storage.data_dir.is_absolute(), "{:?}", config.storage.data_dir);
    // Paths in flags are relative to the working directory.
    let set = [("storage.data_dir".to_owned(), "data/two".to_owned())];
    let config = Config::load(Some(&path), [], &set).unwrap();
    assert_eq!(config.storage.data_dir, Path::new("data/two"));
    // What is absolute stays.
    assert_eq!(load(&sample()).unwrap().storage.data_dir, Path::new("/tmp/coffer"));
}

#[test]
fn unknown_keys_are_refused_and_the_nearest_is_named() {
    for (text, wanted) in [
        ("[storage]\ndata_dri = \"x\"", "did you mean `storage.data_dir`?"),
        ("[storge]\ndata_dir = \"x\"", "did you mean `[storage]`?"),
        ("[storage]\ncmk_arn = \"x\"", "did you mean `encryption.cmk_arn`?"),
        ("data_dir = \"x\"", "did you mean `storage.data_dir`?"),
        ("[storage]\nzebra = 1", "unknown option `storage.zebra`"),
        ("[zebra]\nstripes = 1", "use alerts, backup, cluster"),
        ("[cluster]\nmembers = [{ id = 1, adress = \"a:1\" }]", "adress"),
    ] {
        let found = error(text);
        assert!(found.contains(wanted), "{text}: {found}");
        assert!(found.contains("cofferd.toml"), "the file is named: {found}");
    }
}

#[test]
fn wrong_types_are_refused_with_their_line() {
    let found = error("[storage]\nblock_cache = 64");
    assert!(found.contains("line 2"), "{found}");
    let found = error("[storage]\nblock_cache = \"64\"");
    assert!(found.contains("64MiB"), "{found}");
    let found = error("[limits]\nmax_deadline = \"1000years\"");
    assert!(found.contains("line 2") && found.contains("the maximum is 24h"), "{found}");
    let found = error("[health]\ninterval = \"often\"");
    assert!(found.contains("200ms"), "{found}");
    let found = error("[log]\nlevel = \"loud\"");
    assert!(found.contains("loud") && found.contains("debug"), "{found}");
}

#[test]
fn logins_to_key_services_come_from_every_layer() {
    let text = "[cluster]\nid = \"0b9d1c1e-6a52-4c0f-9d55-0c6d3a3f8a11\"\nmember_id = 1\n\
                members = [{ id = 1, address = \"127.0.0.1:27101\" }]\n[storage]\ndata_dir = \"data\"\n\
                [encryption]\ncmk_arn = \"vault://vault/transit/k\"\n[encryption.vault]\nca = \"ca.pem\"";
    assert!(error(text).contains("encryption.vault.role: required"), "{}", error(text));
    let role = ("COFFER_ENCRYPTION__VAULT__ROLE", "coffer");
    let servers = ("encryption.vault.servers", "[\"https://old:1\"]");
    let vault = load_with(text, &[role], &[servers]).unwrap().encryption.services().vault;
    assert_eq!(vault.servers, ["https://old:1", "https://vault:8200"]);
    assert!(vault.role == "coffer" && vault.ca.is_absolute());
    let misspelled = load_with(text, &[], &[("encryption.vault.rolle", "r")]).unwrap_err().to_string();
    assert!(misspelled.contains("did you mean `encryption.vault.role`"), "{misspelled}");
}

#[test]
fn variables_win_over_the_file_and_flags_over_variables() {
    let env = [
        ("COFFER_LOG__LEVEL", "debug"),
        ("COFFER_HEALTH__INTERVAL", "7s"),
        ("COFFER_LIMITS__MAX_OPEN_CURSORS", "9"),
        ("COFFER_ENDPOINTS", "not ours"),
        ("PATH", "not ours"),
    ];
    let set = [("health.interval", "8s"), ("cluster.members", "[{ id = 1, address = '127.0.0.1:9' }]")];
    let config = load_with(&sample(), &env, &set).unwrap();
    assert_eq!(config.log.level, LogLevel::Debug);
    assert_eq!(config.limits.max_open_cursors, 9);
    assert_eq!(config.health.interval, Span::secs(8));
    assert_eq!(config.listen_address(), "127.0.0.1:9");
}

#[test]
fn wrong_variables_and_flags_are_refused_by_name() {
    for (env, wanted) in [
        (("COFFER_LOG__LEVLE", "debug"), "log.level"),
        (("COFFER_LOG_LEVEL", "debug"), "COFFER_LOG__LEVEL"),
        (("COFFER_LIMITS__MAX_OPEN_CURSORS", "many"), "integer"),
        (("COFFER_LISTEN__INSECURE_LISTEN", "yes"), "true or false"),
        (("COFFER_HEALTH__INTERVAL", "often"), "duration"),
        (("COFFER_CLUSTER__MEMBERS", "1"), "members"),
    ] {
        let found = load_with(&sample(), &[env], &[]).unwrap_err().to_string();
        assert!(found.contains(wanted), "{env:?}: {found}");
        assert!(found.starts_with(env.0), "{found}");
    }
    let found = load_with(&sample(), &[], &[("level", "debug")]).unwrap_err().to_string();
    assert!(found.contains("section.key"), "{found}");
    let endpoint = [("encryption.endpoints.eu-central-1", "http://127.0.0.1:1")];
    let found = load_with(&sample(), &[], &endpoint).unwrap_err().to_string();
    assert!(found.contains("provider aws"), "{found}");
}

#[test]
fn an_empty_configuration_says_all_that_is_missing() {
    let found = error("");
    for wanted in [
        "cluster.id",
        "cluster.member_id",
        "listen.address",
        "storage.data_dir",
        "encryption.cmk_arn",
        "`cofferd init`",
    ] {
        assert!(found.contains(wanted), "{wanted}: {found}");
    }
}

#[test]
fn other_machines_reach_a_member_only_when_that_was_asked_for() {
    let set = [("listen.address", "0.0.0.0:27101")];
    let found = load_with(&sample(), &[], &set).unwrap_err().to_string();
    assert!(found.contains("insecure_listen = true"), "{found}");
    let set = [("listen.address", "0.0.0.0:27101"), ("listen.insecure_listen", "true")];
    assert!(load_with(&sample(), &[], &set).is_ok());
    for good in ["127.0.0.1:0", "[::1]:27101", "127.8.9.1:1"] {
        assert!(load_with(&sample(), &[], &[("listen.address", good)]).is_ok(), "{good}");
    }
    let set = [("metrics.address", "0.0.0.0:9")];
    let found = load_with(&sample(), &[], &set).unwrap_err().to_string();
    assert!(found.contains("metrics.address"), "{found}");
}

#[test]
fn values_that_do_not_fit_together_are_refused() {
    for (key, value, wanted) in [
        ("cluster.id", "blue", "UUID"),
        (
            "cluster.members",
            "[{ id = 1, address = '127.0.0.1:1' }, { id = 1, address = '127.0.0.1:2' }]",
            "duplicate member",
        ),
        ("cluster.members", "[{ id = 1, address = '127.0.0.1' }]", "no port"),
        ("cluster.members", "[{ id = 1, address = '::1:7' }]", "brackets"),
        ("cluster.hold_release", "0.3.0", "run `coffer member finish-upgrade`"),
        ("cluster.routes", "{ 1 = '10.1.0.1:27101' }", "is the member itself"),
        ("cluster.routes", "{ 0 = '10.1.0.1:27101' }", "at least 1"),
        ("cluster.routes", "{ 2 = '10.1.0.1' }", "no port"),
        ("cluster.routes.2", "10.1.0.1:0", "1 to 65535"),
        ("tls.mode", "accept", "tls.certificate: required"),
        ("tls.subjects", "{ 1 = 'CN=a', 2 = 'CN=a' }", "its own subject"),
        ("identity.mode", "require", "pose as a member"),
        ("identity.operators", "['O = x, CN = ada']", "coffer certs show"),
        ("cluster.name", "a/b", "letters, digits"),
        ("listen.horizons", "[{ address = '127.0.0.1:1', members = { 2 = 'b:1' } }]", "add this member"),
        ("listen.horizons", "[{ address = '127.0.0.1:1', members = { 1 = 'a' } }]", "no port"),
        ("listen.horizons", "[{ address = '0.0.0.0:1', members = { 1 = 'a:1' } }]", "insecure_listen"),
        ("raft.election_timeout", "399ms", "four heartbeat intervals"),
        ("raft.election_timeout", "61s", "at most 60s"),
        ("raft.heartbeat_interval", "24h", "four heartbeat intervals"),
        ("raft.snapshot_timeout", "2h", "1s to 1h"),
        ("raft.recall_timeout", "2m", "100ms to 60s"),
        ("limits.default_deadline", "500000000000years", "the maximum is 24h"),
        ("limits.max_deadline", "25h", "the maximum is 24h"),
        ("storage.max_replay_size", "2GiB", "max_log_size"),
        ("limits.default_deadline", "1h", "max_deadline"),
        ("encryption.cmk_arn", "alias/mine", "ARN"),
        ("encryption.regions", "['Mars']", "Region"),
        ("encryption.provider", "aws", "local_dir"),
        ("encryption.local_dir", "", "dev-kms"),
        ("encryption.connect_timeout", "3s", "ascending"),
        ("rotation.master_key_days", "91", "1 to 90"),
        ("rotation.window_start", "25:00", "HH:MM"),
        ("rotation.window_weekdays", "['someday']", "monday"),
        ("rotation.max_deferral_days", "31", "at most 30"),
        ("alerts.cmk_age_days", "0", "alerts: "),
    ] {
        let found = load_with(&sample(), &[], &[(key, value)]).unwrap_err().to_string();
        assert!(found.contains(wanted), "{key} = {value}: {found}");
    }
    let single = [
        (
            "encryption.cmk_arn",
            "arn:aws:kms:eu-central-1:111122223333:key/6b1f0c7e-5d3a-4c7e-9a55-0d5f3b7a2c11",
        ),
        ("encryption.regions", "['eu-central-1', 'eu-west-1']"),
    ];
    let found = load_with(&sample(), &[], &single).unwrap_err().to_string();
    assert!(found.contains("single-Region"), "{found}");
}

#[test]
fn a_member_to_be_added_later_names_its_own_address() {
    let set = [("cluster.member_id", "9")];
    let found = load_with(&sample(), &[], &set).unwrap_err().to_string();
    assert!(found.contains("not in cluster.members"), "{found}");
    let set = [("cluster.member_id", "9"), ("listen.address", "127.0.0.1:27109")];
    let config = load_with(&sample(), &[], &set).unwrap();
    assert_eq!(config.advertised_address(), "127.0.0.1:27109");
}

#[test]
fn a_peer_is_reached_over_another_way_from_every_layer() {
    let text = sample()
        .replace("[storage]", "routes = { 2 = \"10.1.0.2:27101\", 3 = \"10.1.0.3:27101\" }\n[storage]");
    let env = [("COFFER_CLUSTER__ROUTES__3", "10.2.0.3:27101")];
    let set = [("cluster.routes.4", "[fd00::4]:27101")];
    let config = load_with(&text, &env, &set).unwrap();
    let routes = [(2, "10.1.0.2:27101"), (3, "10.2.0.3:27101"), (4, "[fd00::4]:27101")];
    assert_eq!(config.cluster.routes, routes.map(|(id, address)| (id, address.to_owned())).into());
    assert_eq!(load(&config.to_toml()).unwrap(), config);
    for (routes, wanted) in [
        ("{ two = '10.1.0.2:27101' }", "invalid member id `two`"),
        ("{ 02 = '10.1.0.2:27101' }", "invalid member id `02`"),
        ("{ 2 = 27101 }", "string"),
        ("['10.1.0.2:27101']", "routes"),
    ] {
        let found = load_with(&sample(), &[], &[("cluster.routes", routes)]).unwrap_err().to_string();
        assert!(found.contains(wanted), "{routes}: {found}");
    }
    let many: Vec<_> = (2..=1026).map(|id| format!("{id} = '10.1.0.2:27101'")).collect();
    let many = format!("{{ {} }}", many.join(", "));
    let found = load_with(&sample(), &[], &[("cluster.routes", &many)]).unwrap_err().to_string();
    assert!(found.contains("too many routes: 1025; the limit is 1024"), "{found}");
}

#[test]
fn the_region_of_the_arn_is_home_when_none_is_named() {
    let config = load(&sample()).unwrap();
    let regions: Vec<_> = config.encryption.region_list().iter().map(ToString::to_string).collect();
    assert_eq!(regions, ["eu-central-1"]);
}

#[test]
fn aws_is_reached_over_tls_and_as_the_role_says() {
    let aws = |set: &[(&str, &str)]| {
        let mut all = vec![("encryption.provider", "aws"), ("encryption.local_dir", "")];
        all.extend_from_slice(set);
        load_with(&sample(), &[], &all)
    };
    let role = "arn:aws:iam::111122223333:role/coffer";
    let config = aws(&[("encryption.role_arn", role), ("encryption.external_id", "mine")]).unwrap();
    let reached = config.encryption.aws(config.cluster.member_id());
    assert_eq!(
        reached.sts_region.unwrap().as_str(),
        "eu-central-1",
        "where an endpoint of STS is taken to be"
    );
    assert_eq!(reached.assume_role.unwrap().session_name, "coffer-member-1");
    // The second Region is not one of the key's, but a tenant's key can be there.
    let endpoints = [
        ("encryption.endpoints.eu-central-1", "https://vpce.example"),
        ("encryption.endpoints.eu-west-1", "https://vpce.example"),
    ];
    assert_eq!(aws(&endpoints).unwrap().encryption.aws(coffer_keyring::MemberId(1)).endpoints.len(), 2);
    for (set, wanted) in [
        (("encryption.endpoints.eu-central-1", "http://vpce.example"), "https://"),
        (("encryption.endpoints.EU_WEST", "https://vpce.example"), "Region"),
        (("encryption.role_arn", "coffer"), "role"),
        (("encryption.external_id", "x"), "role_arn"),
    ] {
        let found = aws(&[set]).unwrap_err().to_string();
        assert!(found.contains(wanted), "{set:?}: {found}");
    }
}

#[test]
fn a_new_replica_set_begins_with_the_settings_of_its_configuration() {
    let set = [
        ("encryption.regions", "['eu-west-1', 'eu-central-1']"),
        ("rotation.master_key_days", "30"),
        ("rotation.window_weekdays", "['sat', 'sunday']"),
        ("rotation.window_start", "02:30"),
        ("rotation.window_duration", "24h"),
        ("alerts.cmk_age", "false"),
    ];
    let config = load_with(&sample(), &[], &set).unwrap();
    let settings = config.key_settings().unwrap();
    assert_eq!((settings.version(), settings.cmk().to_string().as_str()), (0, ARN));
    assert_eq!(settings.home().as_str(), "eu-west-1");
    let public = settings.to_public();
    let window = public.rotation.as_ref().and_then(|rotation| rotation.window.clone()).unwrap();
    assert_eq!((window.weekdays, window.start_minute, window.duration_minutes), (vec![6, 7], 150, 1440));
    assert_eq!((settings.rotation().master_key_days, settings.alerts().cmk_age), (30, false));
    // Whatever is a valid configuration gives settings.
    assert!(load(&sample()).unwrap().key_settings().is_some());
    let off = load_with(&sample(), &[], &[("encryption.enabled", "false")]).unwrap();
    assert_eq!(off.key_settings(), None);
}
