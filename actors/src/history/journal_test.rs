#![expect(clippy::unwrap_used)]

use std::sync::Arc;

use greylag_config::History as HistoryConfig;
use greylag_governance::audit::{AuditFiles, DiskFaults, MemoryStorage};
use greylag_protocol::{
    NodeId,
    messages::history::{HistoryKind, Span},
};
use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::{Value, json};

use super::{Journal, block::split_blocks, records::Waiting};
use crate::audit::MemoryPlace;

const NOW: u64 = 1_800_000_000_000;
const DAY: u64 = 24 * 3_600_000;

/// A record with its time and a filling that does not compress.
struct Line(HistoryKind, u64, usize);

impl Waiting for Line {
    fn get_kind(&self) -> HistoryKind {
        self.0
    }

    fn get_time(&self) -> u64 {
        self.1
    }

    fn write_json(&self, out: &mut Vec<u8>) -> std::io::Result<()> {
        let noise =
            std::iter::successors(Some(self.1), |x| Some(x.wrapping_mul(6_364_136_223_846_793_005) ^ (x >> 29)));
        Ok(serde_json::to_writer(out, &json!([self.1, noise.take(self.2).collect::<Vec<_>>()]))?)
    }
}

fn open_journal(storage: &MemoryStorage, config: HistoryConfig) -> Journal {
    Journal::new(config, Arc::new(MemoryPlace(storage.clone())), NodeId(1))
}

fn write_events(journal: &Journal, times: impl IntoIterator<Item = u64>) {
    for at in times {
        journal.add(Arc::new(Line(HistoryKind::Events, at, 0)));
        journal.flush(at).unwrap();
    }
}

/// The times of the records in all pages.
fn read_times(journal: &Journal, kind: HistoryKind, span: Span) -> Vec<u64> {
    let (mut times, mut cursor) = (Vec::new(), None);
    loop {
        let page = journal.read_page(kind, span, cursor.as_ref()).unwrap();
        for lines in split_blocks(&page.blocks).filter_map(|block| block.inflate()) {
            let records = serde_json::Deserializer::from_slice(&lines).into_iter::<Value>();
            times.extend(records.map(|record| record.unwrap()[0].as_u64().unwrap()));
        }
        cursor = page.next;
        if cursor.is_none() {
            return times;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(29), failure_persistence: None, ..Default::default() })]

    #[test]
    fn a_file_that_was_cut_anywhere_keeps_its_beginning_and_later_records(cut in any::<prop::sample::Index>()) {
        let storage = MemoryStorage::default();
        let (first, mut ends) = (open_journal(&storage, HistoryConfig::default()), Vec::new());
        for at in NOW..NOW + 5 {
            write_events(&first, [at]);
            ends.push(first.list_files().unwrap()[0].1);
        }
        let name = storage.list().unwrap().remove(0);
        let content = storage.content(&name).unwrap();
        let kept = &content[..cut.index(content.len())];
        storage.put(&name, Some(kept.to_vec()));
        let journal = open_journal(&storage, HistoryConfig::default());
        write_events(&journal, [NOW + 9]);
        let whole = ends.iter().filter(|end| **end <= kept.len() as u64).count() as u64;
        let expected: Vec<_> = (NOW..NOW + whole).chain([NOW + 9]).collect();
        prop_assert_eq!(read_times(&journal, HistoryKind::Events, Span::ALL), expected);
    }

    #[test]
    fn a_changed_byte_gives_no_wrong_record(at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let storage = MemoryStorage::default();
        write_events(&open_journal(&storage, HistoryConfig::default()), NOW..NOW + 3);
        let name = storage.list().unwrap().remove(0);
        let mut content = storage.content(&name).unwrap();
        *at.get_mut(&mut content) = byte;
        storage.put(&name, Some(content));
        let times = read_times(&open_journal(&storage, HistoryConfig::default()), HistoryKind::Events, Span::ALL);
        prop_assert!(times.is_sorted() && times.iter().all(|at| (NOW..NOW + 3).contains(at)));
    }
}

#[test]
fn pages_of_many_files_have_each_record_once_and_leave_out_other_times() {
    let journal = open_journal(&MemoryStorage::default(), HistoryConfig::default());
    let times: Vec<u64> = (0..100).map(|at| NOW + at * 7_200_000).collect();
    write_events(&journal, times.clone());
    assert_eq!(journal.list_files().unwrap().len(), 100);
    assert_eq!(read_times(&journal, HistoryKind::Events, Span::ALL), times);
    assert_eq!(read_times(&journal, HistoryKind::Events, Span { first: times[40], last: times[42] }), times[40..43]);
}

#[test]
fn records_beyond_the_retention_are_removed() {
    let journal = open_journal(&MemoryStorage::default(), HistoryConfig { keep_days: 2, ..HistoryConfig::default() });
    write_events(&journal, [NOW, NOW + DAY, NOW + 3 * DAY]);
    assert_eq!(read_times(&journal, HistoryKind::Events, Span::ALL), [NOW + DAY, NOW + 3 * DAY]);
}

#[test]
fn a_flood_of_statements_stays_within_the_size_and_displaces_no_event() {
    let config = HistoryConfig { keep_bytes_max: 1 << 20, ..HistoryConfig::default() };
    let journal = open_journal(&MemoryStorage::default(), config);
    write_events(&journal, [NOW]);
    for at in NOW + 1..=NOW + 300 {
        journal.add(Arc::new(Line(HistoryKind::Queries, at, 1000)));
        journal.flush(at).unwrap();
    }
    journal.flush(NOW + 300).unwrap();
    assert!(journal.list_files().unwrap().iter().map(|(_, bytes)| bytes).sum::<u64>() <= 1 << 20);
    let queries = read_times(&journal, HistoryKind::Queries, Span::ALL);
    assert!(queries[0] > NOW + 100 && queries.last() == Some(&(NOW + 300)), "{queries:?}");
    assert_eq!(read_times(&journal, HistoryKind::Events, Span::ALL), [NOW]);
}

#[test]
fn a_full_disk_drops_and_counts_only_what_it_refuses() {
    let storage = MemoryStorage::default();
    let journal = open_journal(&storage, HistoryConfig::default());
    write_events(&journal, [NOW]);
    storage.set_faults(DiskFaults { room: Some(10), ..DiskFaults::default() });
    journal.add(Arc::new(Line(HistoryKind::Events, NOW + 1, 0)));
    assert!(journal.flush(NOW + 1).is_err());
    assert_eq!(journal.take_dropped(), 1);
    storage.set_faults(DiskFaults::default());
    write_events(&journal, [NOW + 2]);
    assert_eq!(read_times(&journal, HistoryKind::Events, Span::ALL), [NOW, NOW + 2]);
}

#[test]
fn without_a_retention_nothing_is_written() {
    let storage = MemoryStorage::default();
    write_events(&open_journal(&storage, HistoryConfig { keep_days: 0, ..HistoryConfig::default() }), [NOW]);
    assert_eq!(storage.list().unwrap(), Vec::<String>::new());
}
