//! MongoDB with its default settings, through the client that Coffer is measured with.

use std::sync::Arc;

use async_trait::async_trait;

use super::super::target::Target;
use super::System;
use super::mongo_wire::connect;
pub use crate::mongod::MongoDb;

#[async_trait]
impl System for MongoDb {
    fn name(&self) -> String {
        self.name.clone()
    }

    async fn targets(&self, clients: usize, records: &str) -> anyhow::Result<Vec<Arc<dyn Target>>> {
        connect(&self.primary().await?, clients, records).await
    }

    async fn stop(self: Box<Self>) -> anyhow::Result<()> {
        self.finish()
    }
}
