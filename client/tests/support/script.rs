//! Scripted answers.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tonic::{Response, Status};

/// One answer of a script.
#[derive(Clone, Debug)]
pub enum Step {
    /// Do what a member does.
    Serve,
    /// Behave like a member, but return this answer.
    ServeAndFail(Status),
    /// Answer this.
    Fail(Status),
    /// Never answer.
    Hang,
    /// Behave like a member for this request.
    ServeWhen(Arc<Notify>),
}

/// The next answers; after the last one the member behaves normally.
#[derive(Debug, Default)]
pub struct Script {
    steps: Mutex<VecDeque<Step>>,
}

impl Script {
    pub fn push(&self, steps: impl IntoIterator<Item = Step>) {
        self.steps.lock().extend(steps);
    }

    pub async fn play<T>(
        &self,
        serve: impl Future<Output = Result<T, Status>>,
    ) -> Result<Response<T>, Status> {
        let step = self.steps.lock().pop_front();
        match step.unwrap_or(Step::Serve) {
            Step::Serve => serve.await.map(Response::new),
            Step::ServeAndFail(status) => {
                serve.await?;
                Err(status)
            }
            Step::Fail(status) => Err(status),
            Step::Hang => std::future::pending().await,
            Step::ServeWhen(signal) => {
                signal.notified().await;
                serve.await.map(Response::new)
            }
        }
    }
}
