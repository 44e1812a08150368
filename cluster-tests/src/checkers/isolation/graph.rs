//! A graph of dependencies whose cycles are exactly those that an isolation level forbids.
//!
//! - A serializable transaction is one moment, and one node.
//! - With snapshot isolation it is two: its snapshot, then its commit. A read-write dependency leads from a snapshot to
//!   a commit, all others from a commit to a snapshot. So no path has two consecutive read-write dependencies.
//! - Real time is a chain of nodes, one per acknowledgement: edges between all pairs would be quadratic.

use std::cmp::Reverse;
use std::collections::HashSet;

use petgraph::algo::{astar, kosaraju_scc};
use petgraph::graph::{DiGraph, EdgeReference, NodeIndex};
use petgraph::visit::{EdgeFiltered, EdgeRef as _};

use super::super::operation::Operation;
use super::IsolationLevel;
use super::dependencies::{Dependency, Reason};

/// Edges per component through which a cycle is sought. Each search may visit the whole component.
const SEARCHES: usize = 8;

/// A transaction in a cycle, and why it precedes the next one.
pub(super) type Step<'a> = (usize, Reason<'a>);

/// Nodes have the index of their operation, unless they are times. Edges have a step where they leave a transaction.
pub(super) struct Graph<'a>(DiGraph<Option<usize>, Option<Step<'a>>>);

impl<'a> Graph<'a> {
    pub(super) fn new(
        level: IsolationLevel,
        operations: &[Operation<'_>],
        dependencies: &[Dependency<'a>],
    ) -> Self {
        let mut graph = DiGraph::new();
        let snapshots: Vec<_> = (0..operations.len()).map(|source| graph.add_node(Some(source))).collect();
        let mut commits = snapshots.clone();
        if level == IsolationLevel::Snapshot {
            for (source, commit) in commits.iter_mut().enumerate() {
                *commit = graph.add_node(Some(source));
                graph.add_edge(snapshots[source], *commit, None);
            }
        }
        for &Dependency { from, to, reason } in dependencies {
            let (tail, head) = match reason {
                Reason::ReadWrite(_) => (snapshots[from], commits[to]),
                _ => (commits[from], snapshots[to]),
            };
            graph.add_edge(tail, head, Some((from, reason)));
        }

        let mut acknowledged: Vec<_> = (0..operations.len()).filter(|at| operations[*at].is_ok()).collect();
        acknowledged.sort_unstable_by_key(|source| operations[*source].returned());
        let times: Vec<_> = acknowledged.iter().map(|_| graph.add_node(None)).collect();
        for (&source, &time) in acknowledged.iter().zip(&times) {
            graph.add_edge(commits[source], time, Some((source, Reason::RealTime)));
        }
        for pair in times.windows(2) {
            graph.add_edge(pair[0], pair[1], None);
        }
        for (operation, &snapshot) in operations.iter().zip(&snapshots) {
            let before = acknowledged.partition_point(|at| operations[*at].returned() < operation.invoked());
            if let Some(&time) = times[..before].last() {
                graph.add_edge(time, snapshot, None);
            }
        }
        Self(graph)
    }

    /// The strongly connected components that have cycles, the earliest first.
    pub(super) fn components(&self) -> Vec<Vec<NodeIndex>> {
        // petgraph's other algorithm, Tarjan's, is recursive: a long history would overflow the stack.
        let mut components = kosaraju_scc(&self.0);
        components.retain(|component| component.len() > 1);
        components.reverse();
        components
    }

    /// A cycle of few transactions in one of the [`Graph::components`].
    pub(super) fn short_cycle(&self, component: &[NodeIndex]) -> Vec<Step<'a>> {
        let members: HashSet<_> = component.iter().copied().collect();
        let edges = component.iter().flat_map(|node| self.0.edges(*node));
        // Every cycle has a dependency on a transaction that started earlier; the longest are most likely wrong.
        let mut backwards: Vec<_> = edges
            .filter(|edge| members.contains(&edge.target()))
            .filter_map(|edge| Some((self.0[edge.source()]?.checked_sub(self.0[edge.target()]?)?, edge)))
            .filter(|(distance, _)| *distance > 0)
            .collect();
        backwards.sort_by_key(|(distance, _)| Reverse(*distance));
        let cycles =
            backwards.iter().take(SEARCHES).filter_map(|(_, edge)| self.cycle_through(*edge, &members));
        cycles.min_by_key(Vec::len).expect("a component has a cycle through each of its edges")
    }

    /// The shortest cycle with this edge, from its earliest transaction on.
    fn cycle_through(
        &self,
        edge: EdgeReference<'_, Option<Step<'a>>>,
        members: &HashSet<NodeIndex>,
    ) -> Option<Vec<Step<'a>>> {
        let inside = EdgeFiltered::from_fn(&self.0, |edge| members.contains(&edge.target()));
        let is_goal = |node| node == edge.source();
        let (_, mut path) =
            astar(&inside, edge.target(), is_goal, |edge| usize::from(edge.weight().is_some()), |_| 0)?;
        path.push(edge.target());
        // Of parallel edges the least, so that a read-write dependency is named only if the cycle needs it.
        let step = |pair: &[NodeIndex]| {
            self.0.edges_connecting(pair[0], pair[1]).filter_map(|edge| *edge.weight()).min()
        };
        let mut cycle: Vec<_> = path.windows(2).filter_map(step).collect();
        let earliest = (0..cycle.len()).min_by_key(|at| cycle[*at])?;
        cycle.rotate_left(earliest);
        Some(cycle)
    }
}
