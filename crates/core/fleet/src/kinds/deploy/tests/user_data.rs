//! The warnings about user data, against what cloud-init makes of it.

use super::*;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_admin_types::FirstBoot;
use proptest::sample::select;

/// Returns a text as people write it, with or without a mistake, and the media type that they mean.
/// If it works, `judge.py` finds the word `marker`.
fn part() -> impl Strategy<Value = (String, &'static str)> {
    let above = prop_oneof![4 => Just(""), 1 => select(vec!["---\n", "\n", "  ", "# mine\n"])];
    let header = prop_oneof![
        4 => Just("#cloud-config\n"),
        1 => select(vec!["#Cloud-Config\n", "#cloud-config \n", "# cloud-config\n", "#cloud_config\n", "", "#cloud-config\n---\n"]),
    ];
    let rest = select(vec![
        "",
        "users: [default, ops]\n",
        "users:\n  - name: ops\n",
        "users:\n  - name: default\n",
        "users: ops\n",
        "user: ops\nusers: [web]\n",
        "runcmd:\n  - echo \"é\"\n  - [ls, -l]\n",
        "runcmd:\n\t- ls\n",
        "runcmd:\n  - ls\n - ls\n",
        "runcmd:\n- echo a: b: c\n",
        "a: 'open\n",
        "a: *missing\n",
        "a: &one {b: 1}\nc: {<<: *one}\n",
        "a: !vault x\n",
        "a: !!binary aGk=\n",
        "a: !!binary /w==\n",
        "a: .inf\nb: 0644\nc: yes\n1: 2\n",
        "a: 1\na: 2\n",
        "a: |\n  MIME-Version: 1.0\n  \ttext\n",
        "---\na: 1\n",
    ]);
    let config = (above.clone(), header, rest).prop_map(|(above, header, rest)| {
        (
            format!("{above}{header}packages: [marker]\n{rest}"),
            "text/cloud-config",
        )
    });
    let script = (
        above,
        select(vec!["#!/bin/sh\n", "#!/bin/sh\n", "#/bin/sh\n", ""]),
    )
        .prop_map(|(above, header)| {
            (
                format!("{above}{header}\techo marker\n"),
                "text/x-shellscript",
            )
        });
    prop_oneof![3 => config, 1 => script]
}

fn file() -> impl Strategy<Value = String> {
    (part(), 0..7, any::<[bool; 2]>()).prop_map(|((text, media_type), form, [is_typed, is_from_windows])| {
        let part_type = if is_typed { media_type } else { "text/plain" };
        let message = |headers: &str, body: &str| {
            format!(
                "Content-Type: multipart/mixed; boundary=\"==B==\"\nMIME-Version: 1.0\n\n\
                 --==B==\nContent-Type: {part_type}; charset=\"utf-8\"\n{headers}\n{body}\n--==B==--\n"
            )
        };
        let file = match form {
            0 => format!("## template: jinja\n{text}"),
            1 if is_typed => format!("#cloud-config-archive\n- {}\n", json!({"type": media_type, "content": text})),
            1 => format!("#cloud-config-archive\n- {}\n", json!(text)),
            2 => message("", &text),
            3 => message("Content-Transfer-Encoding: base64\n", &STANDARD.encode(&text)),
            _ => text,
        };
        match is_from_windows {
            true => format!("\u{feff}{}", file.replace('\n', "\r\n")),
            false => file,
        }
    })
}

#[test]
#[ignore = "needs programs"]
fn user_data_gets_a_warning_exactly_if_cloud_init_loses_it_or_the_default_user() {
    let files = cases(file());
    let on_drive = |text: &String| {
        json!(super::super::first_boot::user_data(text, FirstBoot::CloudInit).unwrap())
    };
    let mut wrong = std::collections::BTreeSet::new();
    for (file, works) in files
        .iter()
        .zip(judge("user_data", files.iter().map(on_drive)))
    {
        let warnings = baton_inventory::user_data::warnings(file, None, true);
        wrong.extend((works != warnings.is_empty()).then(|| format!("{file:?}: {warnings:?}")));
    }
    assert!(wrong.is_empty(), "{}", Vec::from_iter(wrong).join("\n"));
}
