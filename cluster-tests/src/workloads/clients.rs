//! The clients of one workload.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use coffer_client::{Client, ClientOptions};
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{MemberClients, Members, Workload, WorkloadContext};
use crate::clocks::ClockEpoch;
use crate::history::{History, Recorder};

/// The timeout of a call that sets a workload up, or makes a final read. The timeout of a workload's steps may be meant to expire.
const PATIENT: Duration = Duration::from_secs(30);

/// How long to wait for a client after it was told to stop: several call timeouts.
const STOP: Duration = Duration::from_secs(60);

/// The timeout for a single member: one that is down must not delay a client that continues with another.
const ONE_MEMBER: Duration = Duration::from_secs(1);

/// The options of a workload's clients.
#[derive(Clone, Debug)]
pub struct ClientsOptions {
    /// The seed of all their choices.
    pub seed: u64,
    /// How many there are.
    pub clients: usize,
    /// A client's mean pause between operations, which limits the rate and the size of histories. 5 ms: eight clients
    /// make at most some thousand operations per second.
    pub pause: Duration,
    /// The driver's options; the endpoints are filled in.
    pub driver: ClientOptions,
    /// The members, which can change; the drivers start with the initial ones.
    pub members: Members,
    /// Whether the members' wall clocks are right.
    pub clocks: ClockEpoch,
    /// The start of the run: time zero of the histories.
    pub start: Instant,
    /// Timeout for the final reads.
    pub finish: Duration,
}

impl ClientsOptions {
    /// Four clients of these members, with `seed`.
    pub fn new(seed: u64, members: impl Into<Members>) -> Self {
        Self {
            seed,
            clients: 4,
            pause: Duration::from_millis(5),
            // They learn of joining members: the first ones may all have been removed by the end. Clients bypass the
            // proxies of the network.
            driver: ClientOptions { deadline: Duration::from_secs(5), ..ClientOptions::default() },
            members: members.into(),
            clocks: ClockEpoch::default(),
            start: Instant::now(),
            finish: Duration::from_secs(120),
        }
    }
}

/// Clients that run one workload until they are stopped.
pub struct Clients {
    workload: Arc<dyn Workload>,
    options: ClientsOptions,
    recorder: Recorder,
    stop: Arc<AtomicBool>,
    steps: Arc<AtomicU64>,
    tasks: JoinSet<()>,
}

impl Clients {
    /// Sets up the workload, in the database with its name, and starts its clients.
    ///
    /// # Errors
    /// If the driver rejects its options, or the setup fails.
    pub async fn start(workload: Arc<dyn Workload>, options: ClientsOptions) -> anyhow::Result<Self> {
        let recorder = Recorder::new(workload.name(), options.start);
        let stop = Arc::new(AtomicBool::new(false));
        let steps = Arc::new(AtomicU64::new(0));
        let tasks = JoinSet::new();
        let clients = options.clients;
        let mut all = Self { workload, options, recorder, stop, steps, tasks };
        let context = all.patient_context()?;
        let name = all.workload.name();
        all.workload.setup(&context).await.with_context(|| format!("setting the workload {name} up"))?;
        for number in 0..clients {
            all.spawn(number)?;
        }
        Ok(all)
    }

    fn spawn(&mut self, number: usize) -> anyhow::Result<()> {
        let mut rng = ChaCha8Rng::seed_from_u64(self.options.seed);
        rng.set_stream(number as u64);
        let driver = self.workload.client_options(self.options.driver.clone(), &mut rng);
        let context = self.context(driver)?;
        let workload = self.workload.clone();
        let recorder = self.recorder.clone();
        let stop = self.stop.clone();
        let steps = self.steps.clone();
        let pause = self.options.pause;
        self.tasks.spawn(async move {
            let mut process = recorder.process();
            while !stop.load(Ordering::Relaxed) && !recorder.is_full() {
                workload.step(&context, &mut process, &mut rng).await;
                steps.fetch_add(1, Ordering::Relaxed);
                sleep(pause.mul_f64(rng.random_range(0.0..2.0))).await;
            }
        });
        Ok(())
    }

    /// New drivers for the present members, whose calls are not cut short.
    fn patient_context(&self) -> anyhow::Result<WorkloadContext> {
        self.context(ClientOptions { deadline: PATIENT, ..self.options.driver.clone() })
    }

    fn context(&self, driver: ClientOptions) -> anyhow::Result<WorkloadContext> {
        let endpoints = self.options.members.now().into_values().collect();
        let client = Client::connect(ClientOptions { endpoints, ..driver.clone() });
        let deadline = driver.deadline.min(ONE_MEMBER);
        let give_up_after = Some(Duration::ZERO);
        let of_one = ClientOptions { deadline, give_up_after, ..driver };
        Ok(WorkloadContext {
            client: client.context("a driver for a workload")?,
            members: MemberClients::new(self.options.members.clone(), of_one),
            clocks: self.options.clocks.clone(),
            database: format!("chaos-{}", self.workload.name()),
        })
    }

    /// The workload.
    pub fn workload(&self) -> &dyn Workload {
        &*self.workload
    }

    /// The number of steps so far, whatever their results.
    pub fn steps(&self) -> u64 {
        self.steps.load(Ordering::Relaxed)
    }

    /// What they record.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Stops them, and waits until each has ended its operation. Does nothing if called again.
    ///
    /// # Errors
    /// If one doesn't end, or panicked. The history is still available.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let mut failed = None;
        let ended = timeout(STOP, async {
            while let Some(ended) = self.tasks.join_next().await {
                failed = ended.err().or(failed.take());
            }
        });
        let ended = ended.await.is_ok();
        // Their current operations are recorded as unknown.
        self.tasks.shutdown().await;
        let name = self.workload.name();
        if let Some(error) = failed {
            return Err(error).with_context(|| format!("a client of the workload {name}"));
        }
        if !ended {
            bail!("a client of the workload {name} was still at one operation after {STOP:?}");
        }
        Ok(())
    }

    /// After [`Clients::stop`], with all faults lifted: makes the final reads, and returns the history, which is then
    /// empty.
    ///
    /// # Errors
    /// If the final reads time out: losses could be missed.
    pub async fn finish(&mut self) -> anyhow::Result<History> {
        self.stop().await?;
        let context = self.patient_context()?;
        let mut process = self.recorder.process();
        let limit = self.options.finish;
        let name = self.workload.name();
        timeout(limit, self.workload.finish(&context, &mut process))
            .await
            .with_context(|| format!("the final reads of the workload {name} took more than {limit:?}"))?;
        drop(process);
        Ok(self.recorder.take())
    }
}

impl std::fmt::Debug for Clients {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Clients")
            .field("workload", &self.workload.name())
            .field("steps", &self.steps())
            .finish()
    }
}
