//! `[fake]`: delays of `fake-hardware`.

use crate::option::kinds::FakeDelay;
use crate::option::section::section;

section! {
    /// The hardware type `fake-hardware`, which controls no machine.
    pub struct FakeSection in "fake";
    fixed because "conductors read this option only when they start";

    /// Duration of each power action in seconds: `"n"`, or `"a,b"` for a random duration between a
    /// and b.
    power_delay: FakeDelay = "0", live;
}
