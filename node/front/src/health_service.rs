//! `grpc.health.v1`, whose watches end when the member stops.
//!
//! A watch lasts as long as the client wants, and a shutdown waits for running calls: a single watching load balancer would always
//! delay the shutdown until the deadline.

use std::pin::Pin;
use std::sync::Arc;

use coffer_commands::{Context, Standing, Topology};
use coffer_proto::wire::LEADER_HEALTH_NAME;
use coffer_replica::jobs::{Job, Next, Step};
use coffer_replica::{Concern, Member, MemberState};
use futures::stream::once;
use futures::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_health::server::{HealthReporter, HealthService};

/// Serves the state of `reporter` until `draining`.
pub fn server(reporter: &HealthReporter, draining: CancellationToken) -> HealthServer<impl Health> {
    HealthServer::new(Draining { inner: HealthService::from_health_reporter(reporter.clone()), draining })
}

/// Starts the job that keeps the health of `services` up to date, and that of the name [`LEADER_HEALTH_NAME`], which is SERVING exactly
/// while this member can take writes.
pub fn start_reports(context: &Context, reporter: HealthReporter, services: &'static [&'static str]) {
    let member = &context.member;
    // A change of the member's concerns changes its condition too.
    let job = Job::new("health_checks").wake_on(member.watch()).wake_on(context.topology.changes());
    let reports = Reports {
        member: member.clone(),
        topology: context.topology.clone(),
        reporter,
        names: [services, &[LEADER_HEALTH_NAME]],
        reported: [None; 2],
    };
    member.runner().process().start(job, reports, |reports| Box::pin(reports.step()));
}

struct Reports {
    member: Arc<Member>,
    topology: Arc<Topology>,
    reporter: HealthReporter,
    /// The names of the services, and the name for the leader.
    names: [&'static [&'static str]; 2],
    /// Whether each group of `names` was last reported as SERVING. Every report reaches all watching clients, so only changes are reported.
    reported: [Option<bool>; 2],
}

impl Reports {
    async fn step(&mut self) -> Step {
        let serves = self.member.state() == MemberState::Serving && !self.member.has_concern(Concern::Leader);
        let takes_writes = self.topology.peek(|view| view.standing == Standing::Primary);
        for (group, is_up) in [serves, takes_writes].into_iter().enumerate() {
            if self.reported[group].replace(is_up) != Some(is_up) {
                let status = if is_up { ServingStatus::Serving } else { ServingStatus::NotServing };
                for name in self.names[group] {
                    self.reporter.set_service_status(*name, status).await;
                }
            }
        }
        Ok(Next::OnWake)
    }
}

struct Draining {
    inner: HealthService,
    draining: CancellationToken,
}

type Watch = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

#[tonic::async_trait]
impl Health for Draining {
    type WatchStream = Watch;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let mut response = self.inner.check(request).await?;
        // The job that reports the health has ended by then.
        if self.draining.is_cancelled() {
            response.get_mut().status = ServingStatus::NotServing as i32;
        }
        Ok(response)
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Watch>, Status> {
        let states = self.inner.watch(request).await?.into_inner();
        // NOT_SERVING is sent once more at the end, because the watch may end before the last change of the state arrives.
        let last = HealthCheckResponse { status: ServingStatus::NotServing as i32 };
        let states =
            states.take_until(self.draining.clone().cancelled_owned()).chain(once(async move { Ok(last) }));
        Ok(Response::new(Box::pin(states)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_watch_ends_when_the_member_drains() {
        let reporter = HealthReporter::new();
        reporter.set_service_status("", ServingStatus::Serving).await;
        let draining = CancellationToken::new();
        let service = Draining {
            inner: HealthService::from_health_reporter(reporter.clone()),
            draining: draining.clone(),
        };
        let request = Request::new(HealthCheckRequest { service: String::new() });
        let mut states = service.watch(request).await.unwrap().into_inner();
        let first = states.next().await.unwrap().unwrap();
        assert_eq!(first.status, ServingStatus::Serving as i32);
        assert!(timeout(Duration::from_millis(50), states.next()).await.is_err(), "it goes on");
        draining.cancel();
        let rest = timeout(Duration::from_secs(10), states.collect::<Vec<_>>()).await.unwrap();
        let rest: Vec<_> = rest.into_iter().map(|state| state.unwrap().status).collect();
        assert_eq!(rest, [ServingStatus::NotServing as i32]);
    }
}
