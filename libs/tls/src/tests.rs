//! Real handshakes over loopback.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use ::ring::signature::{Ed25519KeyPair, KeyPair};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

struct Fixture {
    folder: TempDir,
    authority: Authority,
}

impl Fixture {
    fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let authority = Authority::create(folder.path(), "c1").unwrap();
        for id in 1..=2 {
            authority.issue(&Holder::Member { id, hosts: vec!["127.0.0.1".to_owned()] }, None).unwrap();
        }
        authority.issue(&Holder::Client("ada".to_owned()), None).unwrap();
        Self { folder, authority }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(format!("{name}.pem"))
    }

    fn files(&self, member: u64) -> MemberFiles {
        let certificate = self.path(&format!("member-{member}"));
        MemberFiles {
            cluster: "c1".to_owned(),
            member,
            member_certificate: certificate.clone(),
            certificate,
            ca: self.path("ca"),
            client_ca: self.path("ca"),
            crl: Some(self.path("crl")),
            subjects: BTreeMap::new(),
        }
    }

    fn member(&self, id: u64) -> Arc<MemberTls> {
        MemberTls::load(self.files(id)).unwrap()
    }

    fn client(&self, certificate: Option<PathBuf>) -> ClientTls {
        ClientTls { ca: Some(self.path("ca")), certificate }
    }
}

#[derive(Debug)]
struct TestKey(Ed25519KeyPair);

fn key(seed: u8) -> Arc<TestKey> {
    Arc::new(TestKey(Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()))
}

impl Signer for TestKey {
    fn public_key(&self) -> PublicKey {
        self.0.public_key().as_ref().try_into().unwrap()
    }

    fn sign(&self, message: &[u8]) -> [u8; 64] {
        self.0.sign(message).as_ref().try_into().unwrap()
    }
}

/// The caller's end, the member's end, and what the member saw.
type Connected = (Box<dyn Stream>, Box<dyn Stream>, Option<Presented>);

async fn handshake(member: &MemberTls, host: &str, dial: impl Dial) -> Result<Option<Presented>, String> {
    connect(member, host, dial).await.map(|(.., presented)| presented)
}

async fn connect(member: &MemberTls, host: &str, dial: impl Dial) -> Result<Connected, String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (dialled, accepted) =
        tokio::join!(dial.secure(host, stream), member.accept(listener.accept().await.unwrap().0));
    match (dialled, accepted) {
        (Ok(dialled), Ok((accepted, presented))) => Ok((dialled, accepted, presented)),
        (Err(error), Ok(_)) | (Ok(_), Err(error)) => Err(error.to_string()),
        (Err(dialling), Err(accepting)) => Err(format!("{dialling}; {accepting}")),
    }
}

#[tokio::test]
async fn peers_are_known_by_their_ids_and_clients_check_the_host() {
    let set = Fixture::new();
    let other = Fixture::new();
    let one = set.member(1);
    let two = set.member(2);
    assert_eq!(handshake(&one, "behind.nat", two.to_peer(1)).await.unwrap().unwrap().member, Some(2));
    assert!(handshake(&one, "", two.to_peer(3)).await.unwrap_err().contains("instead of member 3"));
    assert!(handshake(&other.member(1), "", two.to_peer(1)).await.unwrap_err().contains("UnknownIssuer"));

    assert_eq!(handshake(&one, "localhost", set.client(None)).await, Ok(None));
    assert!(
        handshake(&one, "behind.nat", set.client(None)).await.unwrap_err().contains("not valid for name")
    );
    let as_client =
        handshake(&one, "127.0.0.1", set.client(Some(set.path("member-2")))).await.unwrap().unwrap();
    assert_eq!((as_client.subject.as_str(), as_client.member), ("CN=member-2", None));
    let stranger = set.client(Some(other.path("ada")));
    assert!(handshake(&one, "localhost", stranger.clone()).await.unwrap_err().contains("UnknownIssuer"));
    let with_client_ca =
        MemberTls::load(MemberFiles { client_ca: other.path("ca"), ..set.files(1) }).unwrap();
    assert!(handshake(&with_client_ca, "localhost", stranger).await.is_ok());
}

#[tokio::test]
async fn a_certificate_without_a_uri_is_a_member_only_by_its_listed_subject() {
    let set = Fixture::new();
    let subjects = BTreeMap::from([(2, "CN=ada".to_owned())]);
    let two = MemberFiles { member_certificate: set.path("ada"), subjects: subjects.clone(), ..set.files(2) };
    let two = MemberTls::load(two).unwrap();
    assert!(handshake(&set.member(1), "", two.to_peer(1)).await.unwrap_err().contains("is not a member"));
    let one = MemberTls::load(MemberFiles { subjects, ..set.files(1) }).unwrap();
    assert_eq!(handshake(&one, "", two.to_peer(1)).await.unwrap().unwrap().member, Some(2));
}

#[tokio::test]
async fn revocations_accumulate_and_reach_open_connections() {
    let set = Fixture::new();
    let one = set.member(1);
    let two = set.member(2);
    let ada = set.client(Some(set.path("ada")));
    let open = handshake(&one, "localhost", ada.clone()).await.unwrap().unwrap();
    assert!(one.still_accepts(&open));
    for name in ["ada", "member-2", "member-2"] {
        set.authority.revoke(&set.path(name)).unwrap();
    }
    one.reload().unwrap();
    assert!(!one.still_accepts(&open));
    assert!(handshake(&two, "", one.to_peer(2)).await.unwrap_err().contains("Revoked"));
    set.authority.renew(&set.path("ada"), None).unwrap();
    assert_eq!(handshake(&one, "localhost", ada).await.unwrap().unwrap().subject, "CN=ada");
}

#[tokio::test]
async fn a_file_that_does_not_fit_is_named_and_the_old_one_stays() {
    let set = Fixture::new();
    let other = Fixture::new();
    let one = set.member(1);
    let path = set.path("member-1");
    let text = |path: PathBuf| fs::read_to_string(path).unwrap();
    let good = text(path.clone());
    let (certificate, key) = good.split_at(good.find("-----BEGIN PRIVATE").unwrap());
    set.authority.renew(&path, Some(SystemTime::now() - Duration::from_secs(60))).unwrap();
    for (content, reason) in [
        (text(path.clone()), "expired"),
        (String::new(), "no certificate"),
        (good[..good.len() - 60].to_owned(), "truncated"),
        (certificate.to_owned(), "no unencrypted private key"),
        (certificate.to_owned() + &text(set.path("ada")), "its key can't be used"),
        (text(set.path("member-2")), "another member"),
        (text(other.path("member-1")), "peers would refuse it"),
    ] {
        fs::write(&path, content).unwrap();
        let error = one.reload().unwrap_err();
        assert!(error.path == path && error.reason.contains(reason), "{error}");
        handshake(&one, "localhost", set.client(None)).await.unwrap();
    }
    let windows = format!("\u{feff}{}", good.replace('\n', " \r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let joined = format!("\u{feff}{certificate}\u{feff}{key}").into_bytes();
    let exported = format!("Bag Attributes\n{key}{}", certificate.trim()).into_bytes();
    let indented = good.replace('\n', "\n    ").into_bytes();
    for content in [windows.into_bytes(), utf16, joined, exported, indented] {
        fs::write(&path, content).unwrap();
        one.reload().unwrap();
    }
}

#[test]
fn members_expire_one_by_one_and_nothing_is_overwritten() {
    let set = Fixture::new();
    let read = |name| Certificate::read(&set.path(name)).unwrap().remove(0);
    let apart = read("member-1").not_after.duration_since(read("member-2").not_after).unwrap();
    assert_eq!(apart.as_secs().div_ceil(24 * 3600), 14);
    assert_eq!(fs::metadata(set.path("ada")).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(Authority::create(set.folder.path(), "c2").is_err());
    assert!(set.authority.renew(&set.path("ca"), None).is_err());
    for name in ["ada", "ca", "../x", "a,O=b", "member-3", ""] {
        assert!(set.authority.issue(&Holder::Client(name.to_owned()), None).is_err(), "{name}");
    }
    let before = read("member-1");
    set.authority.renew(&set.path("member-1"), None).unwrap();
    let after = read("member-1");
    assert!(after.serial != before.serial && (after.hosts, after.uri) == (before.hosts, before.uri));
}

#[tokio::test]
async fn the_certificate_of_a_website_keeps_its_hosts_and_logs_nobody_in() {
    let fixture = Fixture::new();
    let hosts = vec!["coffer.example.com".to_owned()];
    let path = fixture.authority.issue(&Holder::Website(hosts.clone()), None).unwrap();
    fixture.authority.renew(&path, None).unwrap();
    assert_eq!(Certificate::read(&path).unwrap()[0].hosts, hosts);
    assert!(handshake(&fixture.member(1), "127.0.0.1", fixture.client(Some(path))).await.is_err());
}

#[tokio::test]
async fn every_list_of_a_ca_counts_in_any_order() {
    let set = Fixture::new();
    set.authority.issue(&Holder::Client("bob".to_owned()), None).unwrap();
    set.authority.issue(&Holder::Client("eve".to_owned()), None).unwrap();
    let list = || fs::read_to_string(set.path("crl")).unwrap();
    let revoke = |before: &str, name| {
        fs::write(set.path("crl"), before).unwrap();
        set.authority.revoke(&set.path(name)).unwrap();
        list()
    };
    let empty = list();
    let ada = revoke(&empty, "ada");
    let bob = revoke(&empty, "bob");
    let both = revoke(&ada, "bob");
    let foreign = fs::read_to_string(Fixture::new().path("crl")).unwrap();
    for lists in [[&empty, &ada, &both], [&both, &ada, &empty], [&ada, &foreign, &bob], [&empty, &bob, &ada]]
    {
        fs::write(set.path("crl"), lists.map(String::as_str).concat()).unwrap();
        let one = set.member(1);
        for (name, is_served) in [("ada", false), ("bob", false), ("eve", true)] {
            let result = handshake(&one, "localhost", set.client(Some(set.path(name)))).await;
            assert_eq!(result.is_ok(), is_served, "{name}: {result:?}");
        }
    }
}

#[tokio::test]
async fn revocations_take_effect_although_the_members_own_certificate_is_refused() {
    let set = Fixture::new();
    let one = set.member(1);
    let ada = set.client(Some(set.path("ada")));
    for name in ["member-1", "ada"] {
        set.authority.revoke(&set.path(name)).unwrap();
    }
    assert!(one.reload().unwrap_err().reason.contains("peers would refuse it"));
    assert!(handshake(&one, "localhost", ada).await.unwrap_err().contains("Revoked"));
    handshake(&one, "localhost", set.client(None)).await.unwrap();
}

#[tokio::test]
async fn an_outgoing_connection_ends_with_its_peers_certificate() {
    let set = Fixture::new();
    let one = set.member(1);
    let two = set.member(2);
    let (mut to_two, _accepted, _) = connect(&two, "", one.to_peer(2)).await.unwrap();
    assert_eq!(one.recheck_outgoing(), []);
    to_two.write_all(b"entries").await.unwrap();
    set.authority.revoke(&set.path("member-2")).unwrap();
    one.reload().unwrap();
    let (waiting, closed) = tokio::join!(to_two.read_u8(), async { one.recheck_outgoing() });
    assert_eq!(closed, [("CN=member-2".to_owned(), "has expired or was revoked")]);
    assert!(waiting.is_err() && to_two.write_all(b"more").await.is_err());
}

#[tokio::test]
async fn peers_prove_their_keys_in_both_directions() {
    let set = Fixture::new();
    let one = set.member(1);
    let two = set.member(2);
    let has_key = |peer: &Presented| match peer.keys.contains(&key(1).public_key()) {
        true => Ok(()),
        false => Err("lacks its key"),
    };
    assert_eq!(handshake(&one, "", two.to_peer(1)).await.unwrap().unwrap().keys, Vec::<PublicKey>::new());
    assert_eq!(
        handshake(&one, "", two.to_peer(1).requiring(has_key)).await.unwrap_err(),
        "member 1 lacks its key"
    );
    one.show_key(key(1));
    (2..=7).for_each(|seed| two.show_key(key(seed)));
    let caller = handshake(&one, "", two.to_peer(1).requiring(has_key)).await.unwrap().unwrap();
    assert_eq!(caller.keys, [7, 6, 5, 4].map(|seed| key(seed).public_key()));
}

/// Shows the public half of a key with a signature that was seen on another connection.
#[derive(Debug, Default)]
struct Replayed(std::sync::OnceLock<[u8; 64]>);

impl Signer for Replayed {
    fn public_key(&self) -> PublicKey {
        key(2).public_key()
    }

    fn sign(&self, message: &[u8]) -> [u8; 64] {
        *self.0.get_or_init(|| key(2).sign(message))
    }
}

#[tokio::test]
async fn a_proof_is_good_for_one_connection() {
    let set = Fixture::new();
    let one = set.member(1);
    let two = set.member(2);
    two.show_key(Arc::new(Replayed::default()));
    for proven in [1, 0] {
        assert_eq!(handshake(&one, "", two.to_peer(1)).await.unwrap().unwrap().keys.len(), proven);
    }
}
