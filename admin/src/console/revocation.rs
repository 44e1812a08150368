//! What every page leads with while members are denied the key: when, who has stopped, and how to undo it.

use coffer_client::status::MemberState;

use crate::alerts::Inventory;
use crate::app::App;
use crate::fleet::{Health, MemberView};
use crate::model::{Cluster, Project, listed};

pub struct Revocation {
    pub headline: String,
    /// Which members have stopped.
    pub effect: String,
    /// What KMS said.
    pub cause: String,
    pub undo: String,
    pub help_code: String,
    /// What can still open the data.
    pub keys: Option<Inventory>,
    /// The cluster's page.
    pub href: String,
}

impl Revocation {
    pub fn of(app: &App, project: &Project, cluster: &Cluster) -> Option<Self> {
        let denied = Some(app.denied_members(project, cluster)).filter(|denied| !denied.is_empty())?;
        let alert = app.books.with(project.id, |book| book.denials(cluster.id).next().cloned())?;
        let view = app.fleet.view(cluster);
        let those = |is: fn(&MemberView) -> bool| -> Vec<u64> {
            view.members.iter().filter(|member| is(member)).map(|member| member.id).collect()
        };
        let has_access = !those(|member| member.health() == Health::Accessible).is_empty();
        let mut serving = those(|member| member.is(MemberState::Serving));
        serving.retain(|id| denied.contains(id));
        let name = format!("{} / {}", project.name, cluster.name);
        let since = alert.since().readable();
        // At first, the others have only not noticed it yet.
        let headline = match has_access && serving.is_empty() {
            true => format!("{name}: members were denied the key at {since}. Others report access."),
            false => format!("{name}: the key was revoked. Access has been denied since {since}."),
        };
        let stopped = those(|member| member.current().is_none() || member.is(MemberState::Stopping));
        let effects = [
            sentence(&stopped, "has stopped", "have stopped"),
            sentence(&those(|member| member.is(MemberState::Sealed)), "is sealed", "are sealed"),
            sentence(&serving, "is about to stop", "are about to stop"),
        ];
        let remedy = alert.condition.advice();
        Some(Self {
            headline,
            effect: effects.concat() + "No data is lost while the key exists.",
            cause: alert.condition.text,
            undo: match stopped.is_empty() {
                true => format!("{remedy} Members then continue by themselves."),
                false => format!("{remedy} Then start the members that have stopped."),
            },
            help_code: alert.condition.help_code,
            keys: app.inventory(project, cluster),
            href: format!("/projects/{}/clusters/{}", project.id, cluster.id),
        })
    }
}

fn sentence(members: &[u64], of_one: &str, of_several: &str) -> String {
    match members {
        [] => String::new(),
        [id] => format!("Member {id} {of_one}. "),
        _ => format!("Members {} {of_several}. ", listed(members)),
    }
}
