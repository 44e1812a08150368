//! Proofs that the other end of a connection between members holds keys besides that of its certificate.
//!
//! Members that agree on [`PROTOCOL`] each send one proof after the handshake, before HTTP/2:
//!
//! ```text
//! count (1 byte), then for each key: Ed25519 public key (32), signature (64)
//! ```
//!
//! What is signed is exported from the TLS session (RFC 8446, 7.5) and differs between the two ends, so a proof can be
//! neither replayed, relayed nor reflected.

use std::io;
use std::sync::Arc;

use ring::signature::{ED25519, UnparsedPublicKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::rustls::{ConnectionCommon, ProtocolVersion};

use crate::Stream;

/// The name of the protocol for ALPN.
pub(crate) const PROTOCOL: &[u8] = b"coffer-peer/1";

/// Keys in one proof: the current one, and some that it replaced.
pub const MAX_KEYS: usize = 4;

const KEY_LEN: usize = 32;
const ITEM_LEN: usize = KEY_LEN + 64;

/// An Ed25519 public key.
pub type PublicKey = [u8; KEY_LEN];

/// An Ed25519 key whose private half is kept elsewhere.
pub trait Signer: std::fmt::Debug + Send + Sync {
    /// Its public half.
    fn public_key(&self) -> PublicKey;

    /// The signature of `message`.
    fn sign(&self, message: &[u8]) -> [u8; 64];
}

/// Signs `message` with the first [`MAX_KEYS`] of `keys`.
pub(crate) fn prove(keys: &[Arc<dyn Signer>], message: &[u8]) -> Vec<u8> {
    let items = keys.iter().take(MAX_KEYS).map(|key| [&key.public_key()[..], &key.sign(message)].concat());
    items.collect::<Vec<_>>().concat()
}

/// The keys whose signatures of `message` are in `proof`.
pub fn signers(message: &[u8], proof: &[u8]) -> Vec<PublicKey> {
    let verified = proof.as_chunks::<ITEM_LEN>().0.iter().take(MAX_KEYS).filter_map(|item| {
        let (key, signature) = item.split_first_chunk::<KEY_LEN>()?;
        UnparsedPublicKey::new(&ED25519, key).verify(message, signature).ok().map(|()| *key)
    });
    verified.collect()
}

/// The end of a connection.
#[derive(Clone, Copy)]
pub(crate) enum End {
    Caller,
    Callee,
}

/// What the two ends of one connection sign.
pub(crate) struct Binding {
    own: Vec<u8>,
    theirs: Vec<u8>,
}

impl Binding {
    /// `None` if the other end has not agreed on the protocol, and so proves no key.
    pub(crate) fn of<Side>(session: &ConnectionCommon<Side>, end: End) -> io::Result<Option<Self>> {
        if session.alpn_protocol() != Some(PROTOCOL) {
            return Ok(None);
        }
        // Before TLS 1.3, two sessions can be made to export the same value (RFC 7627).
        if session.protocol_version() != Some(ProtocolVersion::TLSv1_3) {
            return Err(io::Error::other("members need TLS 1.3 with each other"));
        }
        let exported = session.export_keying_material([0; 32], b"EXPORTER-coffer-peer", None);
        let exported = exported.map_err(io::Error::other)?;
        let [caller, callee] =
            [b"coffer caller v1", b"coffer callee v1"].map(|end| [&end[..], &exported].concat());
        Ok(Some(match end {
            End::Caller => Self { own: caller, theirs: callee },
            End::Callee => Self { own: callee, theirs: caller },
        }))
    }

    /// Sends the proof of `keys`, and returns the keys that the other end has proven.
    pub(crate) async fn exchange(
        &self,
        stream: &mut impl Stream,
        keys: &[Arc<dyn Signer>],
    ) -> io::Result<Vec<PublicKey>> {
        let own = prove(keys, &self.own);
        stream.write_all(&[&[(own.len() / ITEM_LEN) as u8][..], &own].concat()).await?;
        stream.flush().await?;
        let count = usize::from(stream.read_u8().await?);
        if count > MAX_KEYS {
            return Err(io::Error::other("the peer's proof has too many keys"));
        }
        let mut theirs = vec![0; count * ITEM_LEN];
        stream.read_exact(&mut theirs).await?;
        Ok(signers(&self.theirs, &theirs))
    }
}
