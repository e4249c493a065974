//! The loop and the play that change one machine at a time, each with a failure in the middle.

use super::{Rehearsal, Site, page, recipe};
use serde_json::json;
use std::fs;

const TITLE: &str = "Keep a service running";

/// Returns the recipe's block of code in this language.
fn block(language: &str) -> String {
    let page = page("how-to/recipes.md");
    let (_, section) = page.split_once(&format!("## {TITLE}")).unwrap();
    let (_, rest) = section.split_once(&format!("```{language}\n")).unwrap();
    rest.split("```").next().unwrap().to_owned()
}

#[test]
#[ignore = "needs programs"]
fn a_service_loses_one_machine_at_a_time_and_a_second_run_finishes_the_change() {
    let options = "--ipmi 0 --redfish 2 --personality generic --step-ms 50 --power-ms 50";
    let site = Site::new(Rehearsal::enroll(options));
    let folder = site.rehearsal.dir.path();
    fs::write(folder.join("one-by-one.sh"), block("sh")).unwrap();
    fs::write(folder.join("one-by-one.yml"), block("yaml")).unwrap();
    site.write_program("drain", r#"echo "drain $1" >> calls"#);
    site.write_program("healthy", r#"baton nodes "$1" | grep 'active  *on'"#);
    site.write_program(
        "undrain",
        r#"[ ! -e broken ] && echo "undrain $1" >> calls"#,
    );
    let deploy = "baton deploy rack=r1 --image https://images.example/old.raw --ssh-key ~/.ssh/id_ed25519.pub";
    site.prints(deploy, true, "2 of 2");
    let step = r#"{"interface": "bios", "step": "apply_configuration", "order": 1, "args": {"settings": [{"name": "BootRetry", "value": "Disabled"}]}}"#;
    let runbook =
        format!(r#"-f name=CUSTOM_WEB -f extra:='{{"baseline": true}}' -f steps:='[{step}]'"#);
    site.prints(&format!("baton api runbooks {runbook}"), true, "");
    for name in ["sim-00000", "sim-00001"] {
        site.prints(
            &format!("baton api -X PUT nodes/{name}/traits/CUSTOM_WEB"),
            true,
            "",
        );
    }
    let writes = || json!([0, 1].map(|number| site.disk(number)[1].take()));
    let calls = || {
        let text = fs::read_to_string(folder.join("calls")).unwrap();
        fs::remove_file(folder.join("calls")).unwrap();
        text.replace("sim-0000", "").replace('\n', ", ")
    };

    let [image, baseline, inventory, image_play, baseline_play] = &recipe(TITLE)[..] else {
        panic!("the recipe has five commands");
    };
    site.prints(&inventory.command, true, "");
    for (count, image, baseline) in [(1, image, baseline), (2, image_play, baseline_play)] {
        fs::write(folder.join("broken"), "").unwrap();
        site.prints(&image.command, false, "");
        assert_eq!(
            (calls(), writes()),
            ("drain 0, ".into(), json!([count + 1, count]))
        );
        fs::remove_file(folder.join("broken")).unwrap();
        for example in [image, baseline] {
            site.prints(&example.command, true, "");
            assert_eq!(calls(), "drain 0, undrain 0, drain 1, undrain 1, ");
            assert_eq!(writes(), json!([count + 1, count + 1]));
        }
        site.prints("baton baseline --read", true, "2 matching");
    }
}
