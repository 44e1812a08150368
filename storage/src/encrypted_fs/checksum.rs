//! Finds damage in an encrypted file without its key, by the checksums that its writer has left.
//!
//! Members must check and pass on the files of tenants whose keys they don't have. The checksums are where older releases
//! ignore them: in the header of a block file, and in the nonces of a stream file's marks. They detect accidents, whereas
//! forgery is detected when the file is decrypted.
//!
//! Invariant: a checksum covers only bytes that were synced before it was written. A file that is still being written, or
//! that a power failure has left incomplete, is therefore never reported as damaged.

use std::path::Path;

use coffer_disk::{Disk, DiskFile, OpenMode};
use crc32fast::Hasher;

use super::block_layout::sizes;
use super::error::{EncryptedFsError, Result};
use super::file_system::{Beginning, read_beginning};
use super::frame::{FRAME_HEAD, FrameHead};
use super::header::{BodyChecksum, HEADER_LEN};
use super::kind::FileKind;
use super::read_buffer::ReadBuffer;
use super::stream_reader::find_mark;

const READ_BYTES: usize = 256 << 10;

/// Reads a file and compares it with its checksums, as far as it has any. Returns the size of the file.
///
/// # Errors
/// The file [is corrupted](EncryptedFsError::is_corruption), or the disk fails.
pub fn verify_checksums(disk: &dyn Disk, path: &Path) -> Result<u64> {
    let file = disk.open(path, OpenMode::Read).map_err(|error| EncryptedFsError::io("open", path, error))?;
    // A read of the header can overlap with the write that adds the checksum to it.
    match verify(&*file, path) {
        Err(error) if error.is_corruption() => verify(&*file, path),
        result => result,
    }
}

fn verify(file: &dyn DiskFile, path: &Path) -> Result<u64> {
    let size = || file.size().map_err(|error| EncryptedFsError::io("size", path, error));
    let mut window = ReadBuffer::default();
    let start = window.get(file, path, 0, HEADER_LEN)?;
    let has_header = start.len() == HEADER_LEN && start.iter().any(|byte| *byte != 0);
    if !has_header && FileKind::for_new(path) == FileKind::Block {
        return size();
    }
    let Beginning::Header(header) = read_beginning(file, path)? else { return size() };
    // After the header: a block file with a checksum doesn't grow any more.
    let size = size()?;
    window.forget();
    match (header.kind, header.body_checksum()) {
        (FileKind::Block, Some(expected)) => verify_body(file, path, &mut window, size, expected)?,
        (FileKind::Block, None) => {}
        (FileKind::Stream, _) => verify_frames(file, path, &mut window, size)?,
    }
    Ok(size)
}

fn verify_body(
    file: &dyn DiskFile,
    path: &Path,
    window: &mut ReadBuffer,
    size: u64,
    expected: BodyChecksum,
) -> Result<()> {
    let mut crc = Hasher::new();
    for offset in (HEADER_LEN as u64..size).step_by(READ_BYTES) {
        crc.update(window.get(file, path, offset, READ_BYTES)?);
    }
    let (chunks, _) = sizes(size);
    if chunks == u64::from(expected.chunks) && crc.finalize() == expected.crc {
        return Ok(());
    }
    Err(EncryptedFsError::damaged(
        path,
        HEADER_LEN as u64,
        "the chunks from there on don't match their checksum",
    ))
}

/// Checks the frames that begin within the first `size` bytes.
fn verify_frames(file: &dyn DiskFile, path: &Path, window: &mut ReadBuffer, size: u64) -> Result<()> {
    let mut crc = Hasher::new();
    let mut offset = HEADER_LEN as u64;
    while offset + FRAME_HEAD as u64 <= size {
        let Some(head) = FrameHead::decode(window.get(file, path, offset, FRAME_HEAD)?, offset) else {
            // Otherwise it is a torn tail.
            let was_synced = find_mark(file, path, window, offset)?;
            let damage = || EncryptedFsError::damaged(path, offset, "the head of a synced frame is invalid");
            return if was_synced { Err(damage()) } else { Ok(()) };
        };
        if head.file_checksum().is_some_and(|expected| expected != crc.clone().finalize()) {
            return Err(EncryptedFsError::damaged(
                path,
                offset,
                "the frames up to there don't match their checksum",
            ));
        }
        crc.update(window.get(file, path, offset, head.physical_len() as usize)?);
        offset += head.physical_len();
    }
    Ok(())
}
