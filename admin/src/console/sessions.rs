//! The sessions of people. They are kept in memory, so signing in needs no replica set.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::widgets::Message;
use crate::model::{Account, Id, Login, Secret};
use crate::sync::lock;
use crate::web::Fields;

/// `Lax`, because notices link to the console.
const COOKIE: &str = "__Host-session=";
pub const ATTRIBUTES: &str = "Path=/; Secure; HttpOnly; SameSite=Lax";

/// NIST SP 800-63B's limits for its second level.
const IDLE_LIMIT: Duration = Duration::from_secs(30 * 60);
const LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// Time to find the phone.
const CODE_LIMIT: Duration = Duration::from_secs(10 * 60);
/// Beyond it, the one that has been idle longest ends.
const MAX_PER_ACCOUNT: usize = 20;

#[derive(Default)]
pub struct Sessions(Mutex<HashMap<String, Session>>);

#[derive(Clone)]
pub struct Session {
    id: Secret,
    pub account: Id,
    login: Login,
    factor: Option<Secret>,
    /// It opens no page until the second factor is shown.
    pub awaiting_code: Option<FirstStep>,
    /// The secret that it offers for a new second factor.
    pub new_factor: Secret,
    pub form_token: Secret,
    started: Instant,
    used: Instant,
    /// For the next page.
    pub message: Option<Message>,
    /// A form that was sent after the previous session had ended, for the next page.
    pub draft: Fields,
}

/// How a person has begun to sign in, and where that leads.
#[derive(Clone)]
pub struct FirstStep {
    pub way: String,
    pub next: String,
    pub draft: Fields,
    /// The issuer and the subject at the provider. They are linked only when the sign-in is complete.
    pub identity: Option<(String, String)>,
}

impl Session {
    pub fn new(account: &Account, draft: Fields, now: Instant) -> Self {
        let message = (!draft.0.is_empty()).then(|| {
            Message::warning(
                "Your session had ended, so nothing was changed. Check the form, and send it again.",
            )
        });
        let [id, form_token, new_factor] = [(); 3].map(|()| Secret::generate());
        let login = account.login.clone();
        let factor = account.second_factor.as_ref().map(|factor| factor.secret.clone());
        Self {
            id,
            account: account.id,
            login,
            factor,
            awaiting_code: None,
            new_factor,
            form_token,
            started: now,
            used: now,
            message,
            draft,
        }
    }

    /// A session ends with its account, and with the password and the second factor that began it.
    pub fn is_of(&self, account: &Account) -> bool {
        account.id == self.account
            && account.login == self.login
            && account.second_factor.as_ref().map(|factor| &factor.secret) == self.factor.as_ref()
    }

    pub fn left(&self, now: Instant) -> Duration {
        let lifetime = if self.awaiting_code.is_some() { CODE_LIMIT } else { LIFETIME };
        (self.used + IDLE_LIMIT).min(self.started + lifetime).saturating_duration_since(now)
    }
}

impl Sessions {
    /// Returns the value of `Set-Cookie`.
    pub fn begin(&self, new: Session) -> String {
        let mut all = lock(&self.0);
        all.retain(|_, session| !session.left(new.started).is_zero());
        // A password alone must not end anybody's session.
        let kind = |session: &Session| (session.account, session.awaiting_code.is_some());
        let own = || all.values().filter(|session| kind(session) == kind(&new));
        if let Some(idlest) =
            own().min_by_key(|session| session.used).filter(|_| own().count() >= MAX_PER_ACCOUNT).cloned()
        {
            all.remove(&idlest.id.0);
        }
        let cookie = format!("{COOKIE}{}; {ATTRIBUTES}", new.id.0);
        all.insert(new.id.0.clone(), new);
        cookie
    }

    /// A request `by_person` extends the session, and takes what was left for the next page.
    pub fn resume(&self, cookies: &str, by_person: bool, now: Instant) -> Option<Session> {
        let id = cookies.split(';').find_map(|cookie| cookie.trim().strip_prefix(COOKIE))?;
        let mut all = lock(&self.0);
        let session = all.get_mut(id).filter(|session| !session.left(now).is_zero())?;
        let bare = Session { message: None, draft: Fields::default(), ..session.clone() };
        Some(if by_person {
            Session { used: now, ..std::mem::replace(session, Session { used: now, ..bare }) }
        } else {
            bare
        })
    }

    pub fn leave_message(&self, session: &Session, message: Message) {
        lock(&self.0).entry(session.id.0.clone()).and_modify(|session| session.message = Some(message));
    }

    /// Returns the value of `Set-Cookie`.
    pub fn end(&self, session: &Session) -> String {
        lock(&self.0).remove(&session.id.0);
        format!("{COOKIE}; Max-Age=0; {ATTRIBUTES}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::examples::person;

    #[test]
    fn only_people_extend_a_session_and_only_for_twelve_hours() {
        for (by_person, end) in [(false, 30), (true, 720)] {
            let sessions = Sessions::default();
            let start = Instant::now();
            let cookie = sessions.begin(Session::new(&person("ada@example.com"), Fields::default(), start));
            let has_ended = |minute: &u64| {
                sessions.resume(&cookie, by_person, start + Duration::from_secs(minute * 60)).is_none()
            };
            assert_eq!((0..1000).find(has_ended), Some(end));
        }
    }

    #[test]
    fn a_message_is_shown_once_and_not_to_a_refresh() {
        let sessions = Sessions::default();
        let now = Instant::now();
        let cookie =
            sessions.begin(Session::new(&person("ada@example.com"), Fields::decode(b"name=shop"), now));
        let shown = [false, true, true]
            .map(|by_person| sessions.resume(&cookie, by_person, now).unwrap().message.is_some());
        assert_eq!(shown, [false, true, false]);
    }
}
