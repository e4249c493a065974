//! Golden tests of the storage formats. If a test here fails, fix the code, not the test.

mod peer;
mod v01;
