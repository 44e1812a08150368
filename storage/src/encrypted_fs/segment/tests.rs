//! Records in segments, with encryption and without.

use std::path::Path;

use coffer_testkit::SimDisk;
use zeroize::Zeroizing;

use super::super::frame::MAX_FRAME;
use super::super::key::EncryptionKey;
use super::*;

const PATH: &str = "/segment";

struct OneKey(Arc<EncryptionKey>);

impl KeySource for OneKey {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        Some(self.0.clone())
    }

    fn version(&self, _: u32) -> Option<Arc<EncryptionKey>> {
        self.current()
    }
}

fn key() -> OneKey {
    OneKey(Arc::new(EncryptionKey::new(1, Zeroizing::new([7; 32])).unwrap()))
}

fn create(disk: &SimDisk, keys: Option<&dyn KeySource>) -> (Arc<Segment>, SegmentWriter) {
    let segment = Arc::new(Segment::create(disk, keys, PATH.into()).unwrap());
    (segment.clone(), SegmentWriter::new(segment).unwrap())
}

fn read_all(disk: &SimDisk, keys: Option<&dyn KeySource>) -> Result<(Vec<String>, SegmentReader)> {
    let segment = Segment::open(disk, keys, PATH.into(), OpenMode::Edit)?.expect("it was synced");
    let mut reader = SegmentReader::new(Arc::new(segment));
    let mut records = Vec::new();
    while let Some(record) = reader.next_or_end()? {
        records.push(prost::Message::decode(record).unwrap());
    }
    Ok((records, reader))
}

#[test]
fn records_of_any_size_come_back_from_the_start_and_from_a_frame() {
    for keys in [Some(&key() as &dyn KeySource), None] {
        let disk = SimDisk::new(64 << 20);
        let (segment, mut writer) = create(&disk, keys);
        let sizes = (MAX_FRAME - 12..MAX_FRAME + 2).chain([0, 1, 2 * MAX_FRAME - 8, 5 * MAX_FRAME, 3]);
        let records: Vec<String> = sizes.map(|size| "x".repeat(size)).collect();
        records.iter().for_each(|record| writer.append(record).unwrap());
        let offset = writer.begin_frame().unwrap();
        writer.append(&"the last".to_owned()).unwrap();
        writer.sync().unwrap();
        assert!(read_all(&disk, keys).unwrap().0[..records.len()] == records);
        assert!(SegmentReader::at(segment, offset).next_written().unwrap().ends_with(b"the last"));
        let is_readable =
            coffer_testkit::search::contains(&disk.read_file(Path::new(PATH)).unwrap(), b"the last");
        assert_eq!(is_readable, keys.is_none());
    }
}

#[test]
fn a_record_that_is_cut_off_is_replaced_by_the_next() {
    let disk = SimDisk::new(64 << 20);
    let (_, mut writer) = create(&disk, None);
    writer.append(&"whole".to_owned()).unwrap();
    writer.sync().unwrap();
    // Its first frames fill the buffer and are written; the rest never is.
    writer.append(&"x".repeat(6 * MAX_FRAME)).unwrap();
    assert!(disk.used() > 2 * MAX_FRAME as u64);
    let mut writer = SegmentWriter::resume(read_all(&disk, None).unwrap().1).unwrap();
    writer.append(&"next".to_owned()).unwrap();
    writer.sync().unwrap();
    assert_eq!(read_all(&disk, None).unwrap().0, ["whole", "next"]);
}

#[test]
fn most_small_syncs_leave_the_size_of_the_file_as_it_is() {
    let disk = SimDisk::new(64 << 20);
    let (_, mut writer) = create(&disk, None);
    let mut sizes = std::collections::BTreeSet::new();
    for _ in 0..1000 {
        writer.append(&"x".repeat(1000)).unwrap();
        writer.sync().unwrap();
        sizes.insert(disk.used());
    }
    assert!(sizes.len() < 20, "{} sizes", sizes.len());
}

#[test]
fn a_segment_is_refused_in_the_other_form() {
    let disk = SimDisk::new(1 << 20);
    let key = key();
    create(&disk, Some(&key)).1.sync().unwrap();
    assert!(matches!(read_all(&disk, None), Err(EncryptedFsError::SealedButPlain { .. })));
    create(&disk, None).1.sync().unwrap();
    assert!(matches!(read_all(&disk, Some(&key)), Err(EncryptedFsError::NotSealed { .. })));
}
