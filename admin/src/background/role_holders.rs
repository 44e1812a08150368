//! Records who holds which role on a cluster: its database users, and those whom the members' configuration names.

use std::time::{Duration, Instant};

use coffer_client::monitoring::ListRoleHoldersResponse;
use coffer_client::status::{MemberState, StatusResponse};
use coffer_proto::check::Check;
use futures::future::join_all;

use super::Place;
use crate::app::App;
use crate::fleet::{Link, MemberView};
use crate::model::{Held, Holdings, Moment};
use crate::sync::lock;

/// They are read this often while no status hints at a change.
const PERIOD: Duration = Duration::from_secs(60);

/// For each member: its state, its number of starts and of databases, and the length of its log of access.
type Marks = Vec<Option<(MemberState, u64, u64, u64)>>;

#[derive(Default)]
pub struct RoleReader {
    read: Option<(Instant, Marks)>,
}

impl RoleReader {
    /// Returns false if a member has failed to answer.
    pub async fn step(&mut self, app: &App, place: Place, link: &Link) -> bool {
        let view = link.view();
        let now = Moment::now();
        let marks: Marks = view.members.iter().map(|member| member.current().map(marks_of)).collect();
        let is_current =
            self.read.as_ref().is_some_and(|(at, known)| at.elapsed() < PERIOD && *known == marks);
        let Some(leader) = view.leader() else {
            lock(&link.recorded).role_holders = None;
            return true;
        };
        if is_current {
            return true;
        }
        let Some(source) = place.source(app, leader.id) else { return true };
        let serving: Vec<_> = view.members.iter().filter(|member| member.is(MemberState::Serving)).collect();
        let answers = join_all(serving.iter().map(|member| ask(link, member))).await;
        let all: Vec<_> = serving
            .iter()
            .zip(&answers)
            .filter_map(|(one, answer)| Some((one.id, answer.as_ref()?)))
            .collect();
        let of_leader = all.iter().find(|(id, _)| *id == leader.id).map(|(_, answer)| *answer);
        if let Some(of_leader) = of_leader {
            let holdings = holdings(&source.cluster_name, of_leader, all.iter().map(|(_, answer)| *answer));
            app.activity.track(place.organization, Some(place.project), Held::Users(place.cluster), holdings);
        }
        // Each member has its own configuration.
        let is_whole = of_leader.is_some() && all.len() == view.members.len();
        lock(&link.recorded).role_holders = is_whole.then(|| Check::good(now.millis()));
        let have_answered = all.len() == serving.len();
        self.read = have_answered.then(|| (Instant::now(), marks));
        have_answered
    }
}

fn marks_of(status: &StatusResponse) -> (MemberState, u64, u64, u64) {
    let lines = status.usage.map_or(0, |usage| usage.access_audit_lines);
    (status.state(), status.incarnation, status.databases, lines)
}

async fn ask(link: &Link, member: &MemberView) -> Option<ListRoleHoldersResponse> {
    let answer = link.client().ok()?.admin().monitoring().role_holders(&member.endpoint).await;
    answer.inspect_err(|error| tracing::debug!(member.id, %error, "can't list the holders of roles")).ok()
}

fn holdings<'a>(
    cluster: &str,
    leader: &ListRoleHoldersResponse,
    members: impl Iterator<Item = &'a ListRoleHoldersResponse>,
) -> Holdings {
    let holder = |kind: &str, name: &str| format!("{cluster}: {kind} {name}").replace(char::is_control, " ");
    let mut all = Holdings::new();
    for user in leader.users.iter().filter(|user| !user.roles.is_empty()) {
        all.entry(holder("database user", &user.name))
            .or_default()
            .extend(user.roles.iter().map(|role| explained(role)));
    }
    for member in members {
        for name in &member.operators {
            all.insert(holder("operator", name), vec![explained("organizationOwner")]);
        }
        for name in &member.consoles {
            all.insert(
                holder("console", name),
                vec!["Chooses the Region and the key of a sealed member".to_owned()],
            );
        }
        if !member.enforced {
            all.insert(
                holder("anybody", "who can connect"),
                vec!["All rights, as no login is required".to_owned()],
            );
        }
    }
    all
}

/// An auditor needn't know which roles reach the key.
fn explained(role: &str) -> String {
    match role {
        "projectOwner" => format!("{role} (controls the key)"),
        "organizationOwner" | "root" => format!("{role} (can take control of the key)"),
        _ => role.replace(char::is_control, " "),
    }
}
