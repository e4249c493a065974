//! The random token that a conductor generates if `[admin] token` is not set. The token is stored
//! in the data directory, where `baton cluster backup` finds it without any configuration. Only
//! local users who can read the data directory anyway can get the token.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs during the start")
)]

use super::AdminToken;
use crate::http::identity::users::random_secret;
use baton_config::Config;
use baton_model::env::Entropy;
use baton_model::secret::Secret;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

/// Overwrites the file in place, because a full disk would not give it a new block.
fn overwrite(path: &Path, token: &str) -> io::Result<()> {
    let mut file = fs::File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.write_all(token.as_bytes())?;
    file.set_len(token.len() as u64)
}

impl AdminToken {
    /// Returns the configured token, or generates and stores a new one at each start.
    #[must_use]
    pub fn of_conductor(config: &Config, entropy: &dyn Entropy) -> Self {
        if let Some(token) = config.admin.configured_token() {
            return Self::Configured(token);
        }
        let token = random_secret(entropy);
        let file = config.admin_token_file();
        if let Err(error) = overwrite(&file, &token) {
            // An emergency power-off on a read-only disk needs a token that the command can read.
            if let Ok(former) = fs::read_to_string(&file)
                && former.len() == token.len()
                && former.bytes().all(|byte| byte.is_ascii_graphic())
            {
                return Self::Generated(Secret::new(former));
            }
            tracing::warn!(
                file = %file.display(), %error,
                "could not write the admin token; `baton cluster backup` needs this file or `[admin] token`"
            );
        }
        Self::Generated(Secret::new(token))
    }
}
