//! "Did you mean": the known name that is most similar to an unknown one.

use strsim::osa_distance;

/// Returns the candidate with the smallest edit distance to `name`. Returns `None` if even that
/// candidate needs more than one edit per three characters of `name`.
#[must_use]
pub fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let lower = name.to_lowercase();
    candidates
        .into_iter()
        .map(|candidate| (osa_distance(&lower, &candidate.to_lowercase()), candidate))
        .min()
        .filter(|(edits, _)| edits * 3 <= lower.chars().count().max(3))
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_typing_errors_and_nothing_else() {
        let keys = [
            "sync_power_state_interval",
            "sync_power_state_workers",
            "rack",
        ];
        assert_eq!(nearest("sync_power_state_intervall", keys), Some(keys[0]));
        assert_eq!(nearest("snyc_power_state_wokers", keys), Some(keys[1]));
        assert_eq!(nearest("rakc", keys), Some("rack"));
        assert_eq!(nearest("RACK", keys), Some("rack"));
        assert_eq!(nearest("colour", keys), None);
        assert_eq!(nearest("", keys), None);
    }
}
