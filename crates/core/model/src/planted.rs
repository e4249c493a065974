//! Bug injection, with which the black-box tests prove that their checks detect bugs. Only a build
//! with the feature `planted-bugs` has any; `chaos-tests/README.md` lists them.

/// Whether this bug is injected: never, in a build without `planted-bugs`.
#[cfg(not(feature = "planted-bugs"))]
#[must_use]
pub const fn planted(_bug: &str) -> bool {
    false
}

/// Whether this bug is injected, that is, named by `BATON_PLANT`.
#[cfg(feature = "planted-bugs")]
#[must_use]
#[expect(
    clippy::disallowed_methods,
    reason = "no build that anybody uses has this function, and so no option either"
)]
pub fn planted(bug: &str) -> bool {
    std::env::var("BATON_PLANT").is_ok_and(|planted| planted == bug)
}
