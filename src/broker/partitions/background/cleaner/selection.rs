//! Selects the log to clean next: overdue logs come first, then the highest dirty ratio.

use std::cmp::Ordering;

use highwater_log::compaction::Assessment;

/// Returns the index of the log to clean first.
pub(super) fn most_urgent(assessments: &[Assessment]) -> Option<usize> {
    let indexed = assessments.iter().enumerate();
    indexed.max_by(|(_, a), (_, b)| compare_urgency(a, b)).map(|(index, _)| index)
}

fn compare_urgency(a: &Assessment, b: &Assessment) -> Ordering {
    let overdue = |assessment: &Assessment| assessment.overdue_ms > 0;
    overdue(a).cmp(&overdue(b)).then(a.dirty_ratio().total_cmp(&b.dirty_ratio()))
}

#[cfg(test)]
mod tests {
    use highwater_log::compaction::DirtyRange;
    use highwater_types::Offset;

    use super::*;

    fn assessment(clean_bytes: u64, cleanable_bytes: u64, overdue_ms: i64) -> Assessment {
        Assessment {
            range: DirtyRange { from: Offset::ZERO, to: Offset::ZERO },
            clean_bytes,
            cleanable_bytes,
            overdue_ms,
            checkpoint_invalid: false,
            next_look: None,
            waits_for_settled: false,
        }
    }

    #[test]
    fn overdue_logs_come_first_and_then_the_dirtiest() {
        let half = assessment(50, 50, 0);
        let most = assessment(10, 90, 0);
        let late = assessment(90, 10, 5);
        assert_eq!(most_urgent(&[half, most]), Some(1));
        assert_eq!(most_urgent(&[most, half]), Some(0));
        assert_eq!(most_urgent(&[late, most, half]), Some(0));
        assert_eq!(most_urgent(&[]), None);
    }
}
