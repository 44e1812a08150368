//! The keystore of a member, encrypted or plain.

use std::path::Path;
use std::sync::Arc;

use coffer_keyring::{ClusterId, Keyring, MemberId, SealedKeystore, kms::KeyName};
use coffer_testkit::SimDisk;

/// The identity in the golden keystores, so that some of the corpus gets past it.
const CLUSTER: &str = "6b1f0c7e-5d3a-4c7e-9a55-0d5f3b7a2c11";
const MEMBER: MemberId = MemberId(3);
const CMK: &str = "arn:aws:kms:eu-central-1:000000000000:key/mrk-3b3befdc51d74a55441ff68a5f7a103f";

/// A keystore that is accepted gives what it holds, and can be changed.
pub fn keystore(data: &[u8]) {
    let path = Path::new("/keystore.json");
    let disk = Arc::new(SimDisk::new(1 << 30));
    disk.write_file(path, data.to_vec());
    let cluster = ClusterId::parse(CLUSTER).expect("it is an id");
    if let Ok(Some(sealed)) = SealedKeystore::open_on(path, &cluster, MEMBER, disk.clone()) {
        let cmk = KeyName::parse(CMK).expect("it is an ARN");
        drop((sealed.wrap_info(), sealed.settings().map(<[u8]>::len), sealed.confirm(&[cmk])));
    }
    if let Ok(Some(plain)) = Keyring::open_plain_on(path, &cluster, MEMBER, disk) {
        drop((plain.report(), plain.databases(), plain.tombstones()));
        plain.next_incarnation().expect("what was accepted can be written");
    }
}
