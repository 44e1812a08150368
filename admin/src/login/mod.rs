//! The ways to prove who one is, and the limits on trying. None of them knows the records.

mod buckets;
pub mod digest;
pub mod oidc;
mod password;
mod token;
pub mod totp;

pub use buckets::{Buckets, origin};
pub use password::Passwords;
pub use token::Token;
