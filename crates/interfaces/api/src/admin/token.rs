//! The random token that a conductor generates if `[admin] token` is not set. The token is stored
//! in the data directory, where `baton cluster backup` finds it without any configuration. Only
//! local users who can read the data directory anyway can get the token.

use super::AdminToken;
use crate::http::identity::users::random_secret;
use baton_config::Config;
use baton_model::env::Entropy;
use baton_model::secret::Secret;
use std::fs;

impl AdminToken {
    /// Returns the configured token, or generates and stores a new one at each start.
    #[must_use]
    pub fn of_conductor(config: &Config, entropy: &dyn Entropy) -> Self {
        if let Some(token) = config.admin.configured_token() {
            return Self::Configured(token);
        }
        let token = random_secret(entropy);
        let file = config.admin_token_file();
        if let Err(error) = fs::write(&file, &token) {
            tracing::warn!(
                file = %file.display(), %error,
                "could not write the admin token; `baton cluster backup` needs this file or `[admin] token`"
            );
        }
        Self::Generated(Secret::new(token))
    }
}
