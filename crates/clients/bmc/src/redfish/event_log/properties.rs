//! Property tests with generated entries of a BMC's event log. The order of the entries, and the
//! hash that identifies each entry (its "mark"), must be stable despite the quirks of BMCs.

use super::*;
use crate::redfish::strategies::damaged;
use jiff::tz::Offset;
use proptest::option::of;
use proptest::prelude::*;

fn time(seconds: u32, offset_hours: i8) -> String {
    let at = Timestamp::from_second(seconds.into()).unwrap();
    at.display_with_offset(Offset::constant(offset_hours))
        .to_string()
}

proptest! {
    #[test]
    fn entries_are_in_the_order_of_their_numbers_whatever_the_clock_says(
        entries in any::<[(u32, bool); 2]>(),
        ids in [(0..120_u64, of(0..12_u64)), (0..120_u64, of(0..12_u64))],
    ) {
        prop_assume!(ids[0] != ids[1]);
        let [one, other] = [0, 1].map(|n| {
            let ((first, second), (seconds, is_link)) = (ids[n], entries[n]);
            let id = second.map_or(first.to_string(), |second| format!("{first}_{second}"));
            sort_key(&if is_link {
                json!({"@odata.id": format!("/Entries/{id}/")})
            } else {
                json!({"Id": id, "Created": time(seconds, 0)})
            })
        });
        prop_assert_eq!(one.cmp(&other), ids[0].cmp(&ids[1]));
    }

    #[test]
    fn entries_without_numbers_are_in_the_order_of_their_times(
        entries in [("[a-f]{4}", any::<u32>(), -12..=12_i8), ("[a-f]{4}", any::<u32>(), -12..=12_i8)],
    ) {
        let [one, other] = entries.clone().map(|(id, seconds, offset)| {
            sort_key(&json!({"Id": id, "Created": time(seconds, offset)}))
        });
        prop_assert_eq!(one.1, Some(WallMs(u64::from(entries[0].1) * 1000)));
        prop_assert_eq!(one.cmp(&other), entries[0].1.cmp(&entries[1].1));
    }

    #[test]
    fn a_time_without_an_offset_is_utc_and_is_hashed_as_text(seconds in any::<u32>(), between in "[T ]", end in " ?") {
        let text = time(seconds, 0).replace("+00:00", &end).replace('T', &between);
        let entry = json!({"Created": text, "Message": "Fan"});
        prop_assert_eq!(created(&entry), Some(WallMs(u64::from(seconds) * 1000)));
        prop_assert_eq!(entry_mark(&entry), mark_of(format!("\"{text}\" Fan")));
    }

    /// baton reports an entry as new if its mark is unknown. So the mark must differ for different
    /// events, and must stay the same for one event.
    #[test]
    fn the_mark_depends_on_time_and_message_and_not_on_id_or_time_zone(
        one in (0..2_u32, "[ab]", any::<u8>(), -12..=12_i8),
        other in (0..2_u32, "[ab]", any::<u8>(), -12..=12_i8),
    ) {
        let mark = |(seconds, message, id, offset): &(u32, String, u8, i8)| {
            entry_mark(&json!({"Id": id.to_string(), "Created": time(*seconds, *offset), "Message": message}))
        };
        prop_assert_eq!(mark(&one) == mark(&other), (one.0, &one.1) == (other.0, &other.1));
    }

    #[test]
    fn a_damaged_page_has_a_text_for_each_entry_and_counts_them_all(
        page in damaged(Just(json!({"Members@odata.count": 1, "Members": [
            {"Id": "1", "Created": "2026-01-01T00:00:00Z", "Message": "Fan 1 failed"},
            {"Id": "2", "Created": "9999-12-31T23:59:59-12:00", "MessageId": " "},
        ]}))),
    ) {
        prop_assert!(total(&page) >= members(&page).len() as u64);
        for entry in members(&page) {
            prop_assert!(!message(entry).trim().is_empty());
            prop_assert_eq!(sort_key(entry).1, created(entry));
        }
    }
}
