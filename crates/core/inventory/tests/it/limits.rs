//! Files that are too large, or that would become too large in memory.

use crate::{assert_has, refusal, rows};
use baton_inventory::{FILE_BYTES_MAX, ROWS_MAX, read};

#[test]
#[ignore = "slow"]
fn the_number_of_rows_is_limited() {
    let mut file = String::from("name,password\n");
    file.extend((0..ROWS_MAX).map(|number| format!("n{number},\n")));
    assert_eq!(read(file.as_bytes()).unwrap().rows.len(), ROWS_MAX);
    assert_has(&refusal(file + "last,\n"), "more than 100000 machines");
    assert_has(
        &refusal(format!("[{}0]", "0,".repeat(ROWS_MAX))),
        "more than 100000 machines",
    );
}

#[test]
fn the_size_is_limited() {
    assert_has(&refusal(vec![b'a'; FILE_BYTES_MAX + 1]), "more than 32 MiB");
    assert_has(
        &rows(format!("name,password\nn1,{}", "x".repeat(256)))[0],
        "longer than 255",
    );
}

#[test]
fn small_maps_do_not_fill_the_memory() {
    let list = format!("[{}{{}}]", "{},".repeat(ROWS_MAX - 1));
    assert_has(
        &refusal(format!("[{}]", [list.as_str(); 7].join(","))),
        "too many values",
    );
}

#[test]
fn aliases_do_not_fill_the_memory() {
    let mut file = format!("a0: &a0 {}\n", "x".repeat(1000));
    for level in 1..12 {
        let aliases = vec![format!("*a{}", level - 1); 9].join(", ");
        file.push_str(&format!("a{level}: &a{level} [{aliases}]\n"));
    }
    assert_has(&refusal(file), "too many values");
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    assert_has(&refusal("[".repeat(100_000)), "recursion limit");
    assert_has(&refusal("- ".repeat(100_000)), "too many levels");
}
