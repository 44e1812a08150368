//! One's own password and second factor, and signing out.

use askama::Template;
use qrcodegen::{QrCode, QrCodeEcc};

use crate::actions::sign_in;
use crate::console::entrance::set_password;
use crate::console::html;
use crate::console::visit::{Done, Next, Visit};
use crate::login::totp;
use crate::model::Right;
use crate::problem::{Problem, Result};
use crate::web::Response;

#[derive(Template)]
#[template(path = "profile.html")]
struct ProfilePage<'a> {
    v: &'a Visit,
    duty: Option<&'static str>,
    /// For an authenticator app: the secret, and its QR code as a size and a path.
    secret: String,
    size: i32,
    squares: String,
}

/// The empty squares that scanners need around a QR code.
const MARGIN: i32 = 4;

pub fn show(v: &Visit) -> Result<Response> {
    let (secret, url) = totp::enrollment(&v.new_factor, &v.scope.account.name).map_err(Problem::internal)?;
    let code = QrCode::encode_text(&url, QrCodeEcc::Medium).map_err(Problem::internal)?;
    let dark = (0..code.size())
        .flat_map(|y| (0..code.size()).map(move |x| (x, y)))
        .filter(|(x, y)| code.get_module(*x, *y));
    let squares = dark.map(|(x, y)| format!("M{} {}h1v1h-1z", x + MARGIN, y + MARGIN)).collect();
    html(&ProfilePage { v, duty: sign_in::duty(&v.scope), secret, size: code.size() + 2 * MARGIN, squares })
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    match v.form.get("action") {
        "sign-out" => Ok(Done::new("You are signed out.").then(Next::SignOut)),
        "password" => {
            sign_in::check_password(&v.scope, v.form.get("password")).await?;
            set_password(&mut v.scope, &v.form).await?;
            Ok(Done::new("Your password was changed, and all your sessions have ended.").then(Next::SignOut))
        }
        "enroll" => {
            sign_in::check_password(&v.scope, v.form.get("password")).await?;
            let codes = sign_in::enroll(&mut v.scope, &v.new_factor, v.form.get("code")).await?;
            let done = Done::new(
                "Your second factor is set up. Each recovery code replaces the app once: keep them elsewhere.",
            );
            Ok(done.with_value("Recovery codes", codes.join("\n")).then(Next::NewSession))
        }
        "remove-factor" => {
            sign_in::remove_factor(&mut v.scope, v.form.get("code")).await?;
            Ok(Done::with_warning("Your second factor was removed.").then(Next::NewSession))
        }
        _ => Done::unknown(),
    }
}
