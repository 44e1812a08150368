//! What members have done: their queries and their audit logs.

use std::collections::BTreeMap;
use std::sync::Arc;

pub use coffer_proto::check::{Check, Outcome};
use coffer_proto::v1::monitoring_client::MonitoringClient;
pub use coffer_proto::v1::{
    AdvisedIndex, IndexAdvice, ListRoleHoldersRequest, ListRoleHoldersResponse, QueriesRequest, QueryShape,
    ReadAuditRequest, ReadAuditResponse, RoleHolder,
};
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;

use crate::Result;
use crate::call::Caller;

/// Calls to one member, which are not retried.
#[derive(Clone, Debug)]
pub struct Monitoring(pub(crate) Arc<Caller>);

impl Monitoring {
    /// The shapes of a member's operations, the most expensive first.
    ///
    /// # Errors
    ///
    /// It doesn't serve or answer.
    pub async fn queries(&self, endpoint: &str, request: QueriesRequest) -> Result<Vec<QueryShape>> {
        let send = |channel, request| async move {
            MonitoringClient::new(channel)
                .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
                .queries(request)
                .await
        };
        Ok(self.0.ask_member(endpoint, self.0.options.deadline, request, send).await?.shapes)
    }

    /// The next lines of a member's audit log.
    ///
    /// # Errors
    ///
    /// It doesn't answer, or the caller is no owner.
    pub async fn read_audit(&self, endpoint: &str, request: ReadAuditRequest) -> Result<ReadAuditResponse> {
        let send = |channel, request| async move { MonitoringClient::new(channel).read_audit(request).await };
        self.0.ask_member(endpoint, self.0.options.deadline, request, send).await
    }

    /// The users with their roles, and those whom a member's configuration gives rights.
    ///
    /// # Errors
    ///
    /// The member doesn't serve or answer, or the caller is no owner.
    pub async fn role_holders(&self, endpoint: &str) -> Result<ListRoleHoldersResponse> {
        let send = |channel, request| async move {
            MonitoringClient::new(channel)
                .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
                .list_role_holders(request)
                .await
        };
        self.0.ask_member(endpoint, self.0.options.deadline, ListRoleHoldersRequest {}, send).await
    }
}

/// Adds up the shapes of several members, the most expensive first.
pub fn merge(shapes: impl IntoIterator<Item = QueryShape>) -> Vec<QueryShape> {
    let mut merged = BTreeMap::new();
    for shape in shapes {
        let key = [&shape.database, &shape.collection, &shape.command, &shape.shape].map(String::clone);
        let other: QueryShape = merged.remove(&key).unwrap_or_default();
        let (mut sum, less) =
            if shape.total_micros >= other.total_micros { (shape, other) } else { (other, shape) };
        sum.ids.extend(less.ids);
        sum.calls += less.calls;
        sum.total_micros += less.total_micros;
        sum.max_micros = sum.max_micros.max(less.max_micros);
        sum.keys_examined += less.keys_examined;
        sum.documents_examined += less.documents_examined;
        sum.returned += less.returned;
        merged.insert(key, sum);
    }
    let mut all: Vec<_> = merged.into_values().collect();
    all.sort_by_key(|shape| std::cmp::Reverse(shape.total_micros));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_shapes_of_members_are_one() {
        let shape = |text: &str, micros| QueryShape {
            shape: text.into(),
            calls: 1,
            total_micros: micros,
            max_micros: micros,
            ..Default::default()
        };
        let merged = merge([shape("a", 5), shape("b", 3), shape("b", 4)]);
        assert_eq!(merged, [QueryShape { calls: 2, total_micros: 7, ..shape("b", 4) }, shape("a", 5)]);
    }
}
