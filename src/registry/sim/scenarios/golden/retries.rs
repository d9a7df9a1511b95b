//! All signers miss their deadlines, so that the log shows how a task is retried.

use super::Writer;
use crate::limits::SHARE_DEADLINE_ROUNDS;
use torrens_machine::payload::Payload;

pub(super) fn retries(log: &mut Writer) {
    log.time += 60 * super::MINUTE;
    for _ in 0..4 * SHARE_DEADLINE_ROUNDS {
        log.asked.clear();
        log.step(Payload::default());
        if log.asked.iter().any(|assignment| assignment.attempt() == 2) {
            assert_eq!(log.reader.machine.scheduler().demoted().len(), 4);
            return log.settle();
        }
    }
    panic!("no task got a third attempt");
}
