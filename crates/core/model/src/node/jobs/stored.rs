//! The JSON form of a [`Stage`]. It has the fields of a sent job in every stage, because released
//! versions require them.

use super::{SentJob, Stage};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(tag = "stage")]
pub(super) enum StoredStage {
    Fetch(SentJob),
    Look(SentJob),
    Send(SentJob),
    Watch(SentJob),
    Start(SentJob),
    Verify(SentJob),
}

impl From<Stage> for StoredStage {
    fn from(stage: Stage) -> Self {
        match stage {
            Stage::Fetch => Self::Fetch(SentJob::default()),
            Stage::Look => Self::Look(SentJob::default()),
            Stage::Send => Self::Send(SentJob::default()),
            Stage::Watch(sent) => Self::Watch(sent),
            Stage::Start(sent) => Self::Start(sent),
            Stage::Verify(sent) => Self::Verify(sent),
        }
    }
}

impl From<StoredStage> for Stage {
    fn from(stored: StoredStage) -> Self {
        match stored {
            StoredStage::Fetch(_) => Self::Fetch,
            StoredStage::Look(_) => Self::Look,
            StoredStage::Send(_) => Self::Send,
            StoredStage::Watch(sent) => Self::Watch(sent),
            StoredStage::Start(sent) => Self::Start(sent),
            StoredStage::Verify(sent) => Self::Verify(sent),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::CurrentJob;
    use serde::Deserialize;
    use serde_json::json;

    #[test]
    fn every_stage_has_the_json_of_release_0_3() {
        let stages = ["Fetch", "Look", "Send", "Watch", "Start", "Verify"];
        for (index, stage) in stages.into_iter().enumerate() {
            let sent = index >= 3;
            let stored = json!({
                "stage": stage, "id": 7, "token": "ab", "file": null, "before": {"bios": "1"},
                "receipt": sent.then(|| json!({"task": "/task", "at_restart": true})),
                "is_confirmed": sent, "was_restarted": sent, "upload": "upload",
                "earlier_tasks": [1], "handovers": u8::from(sent), "is_task_gone": sent,
                "server_error": sent.then_some("HTTP 500 no"), "is_unlisted": sent,
                "is_skipped": sent, "awaits_activation": sent, "bios_target": "/Bios",
            });
            let job = CurrentJob::deserialize(&stored).unwrap();
            assert_eq!(json!(job), stored);
            assert_eq!(job.stage.sent().is_some_and(|job| job.is_refused()), sent);
        }
    }

    #[test]
    fn the_json_of_release_0_2_is_read() {
        let stored = json!({
            "stage": "Start", "id": 7, "token": "ab", "file": null, "before": {}, "receipt": null,
            "is_confirmed": false, "was_restarted": true, "upload": null,
        });
        let job = CurrentJob::deserialize(&stored).unwrap();
        assert!(job.stage.sent().unwrap().was_restarted);
    }
}
