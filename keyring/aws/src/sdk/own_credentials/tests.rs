use std::collections::VecDeque;
use std::time::SystemTime;

use aws_credential_types::provider::future;

use super::*;
use crate::AwsKmsConfig;
use crate::sdk::private_resolver::PrivateResolver;
use coffer_keyring::kms::KmsErrorClass;

/// Answers in this order, each after this many seconds: an access key, or an error.
#[derive(Debug)]
struct Scripted(Mutex<VecDeque<(u64, Result<&'static str, &'static str>)>>);

impl ProvideCredentials for Scripted {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        let (seconds, answer) = self.0.lock().pop_front().expect("it is not asked more often");
        future::ProvideCredentials::new(async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            answer.map(credentials).map_err(CredentialsError::not_loaded)
        })
    }
}

fn credentials(id: &str) -> Credentials {
    let end = SystemTime::now() + Duration::from_secs(3600);
    Credentials::new(id, "s", None, Some(end), "test")
}

struct Scene {
    own: OwnCredentials,
    transport: Arc<Transport>,
    region: Region,
}

impl Scene {
    fn new(script: &[(u64, Result<&'static str, &'static str>)]) -> Self {
        let provider = Scripted(Mutex::new(script.iter().copied().collect()));
        Self {
            own: OwnCredentials::new(Base::Given(SharedCredentialsProvider::new(provider))),
            transport: Arc::new(Transport::new(AwsKmsConfig::default(), PrivateResolver::default())),
            region: Region::parse("eu-central-1").unwrap(),
        }
    }

    async fn current(&self) -> String {
        self.own.current(&self.transport, &self.region).await.unwrap().access_key_id().to_owned()
    }

    async fn renewed(&self) -> Result<String, KmsError> {
        let found = self.own.renewed(&self.transport, &self.region).await;
        found.map(|found| found.access_key_id().to_owned())
    }

    async fn replaced(&self, refused: &str, ended: bool) -> Option<String> {
        let refused = credentials(refused);
        let found = self.own.replaced(&self.transport, &self.region, &refused, ended).await;
        found.map(|found| found.access_key_id().to_owned())
    }

    /// As if provided by the program.
    fn keep(&self) {
        self.own.state().held.as_mut().unwrap().kept = true;
    }
}

#[tokio::test(start_paused = true)]
async fn a_question_goes_on_when_nobody_waits_for_it_any_more() {
    let scene = Scene::new(&[(7, Ok("A"))]);
    let short_timeout = Duration::from_secs(5);
    for _ in 0..2 {
        let both = async { tokio::join!(scene.current(), scene.current()) };
        if let Ok((one, other)) = timeout(short_timeout, both).await {
            assert_eq!((one.as_str(), other.as_str()), ("A", "A"));
            return;
        }
    }
    panic!("the second look has what the first one asked for");
}

#[tokio::test(start_paused = true)]
async fn a_probe_does_not_wait_for_what_takes_long_and_the_next_one_has_it() {
    let scene = Scene::new(&[(5, Ok("A")), (4, Ok("B")), (4, Err("the vault is out")), (4, Ok("C"))]);
    // Without credentials, the caller waits for them, and the next probe does not query again.
    scene.own.ready(&scene.transport, &scene.region).await.unwrap();
    assert_eq!(scene.renewed().await.unwrap(), "A");
    let next_probe = Duration::from_secs(30);
    let mut seen = Vec::new();
    for _ in 0..3 {
        let started = Instant::now();
        seen.push(scene.renewed().await.map_err(|error| (error.class, error.of_credentials)));
        assert!(started.elapsed() <= TIMEOUT + Duration::from_millis(5));
        tokio::time::sleep(next_probe).await;
    }
    // The third one gets the result of the second one's request.
    assert_eq!(seen, [Ok("A".into()), Ok("B".into()), Err((KmsErrorClass::Unreachable, true))]);
    assert_eq!(scene.current().await, "C", "what failed took nothing away");
}

#[tokio::test(start_paused = true)]
async fn what_is_kept_is_asked_for_again_when_it_ends_or_is_refused() {
    let scene = Scene::new(&[(0, Ok("A")), (3, Ok("B")), (3, Ok("B"))]);
    assert_eq!(scene.current().await, "A");
    assert_eq!(
        scene.replaced("A", false).await,
        None,
        "what is asked for at every probe is as new as can be"
    );
    scene.keep();
    assert_eq!(scene.renewed().await.unwrap(), "A");
    assert_eq!(scene.replaced("A", false).await, None, "it has just been asked for");
    tokio::time::sleep(JUST_ASKED).await;
    assert_eq!(scene.replaced("A", false).await.as_deref(), Some("B"));
    assert_eq!(scene.replaced("A", false).await, None, "of the provider's own accord they are not kept");
    scene.keep();
    assert_eq!(scene.replaced("A", false).await.as_deref(), Some("B"), "others are there by now");
    tokio::time::sleep(JUST_ASKED).await;
    assert_eq!(scene.replaced("B", false).await, None, "the same again is no reason to ask KMS again");
}

#[tokio::test(start_paused = true)]
async fn the_probes_of_many_keys_share_one_query() {
    let mut scene = Scene::new(&[(0, Ok("first")), (0, Ok("second"))]);
    scene.own = OwnCredentials::shared(scene.own.base.clone());
    for _ in 0..1000 {
        assert_eq!(scene.renewed().await.unwrap(), "first");
    }
    tokio::time::advance(JUST_ASKED).await;
    assert_eq!(scene.renewed().await.unwrap(), "second");
}
