//! Changes the password of the account that baton logs in with. Sources: DSP2046 AccountService and
//! ManagerAccount; DSP0266 §Password change required handling; NVIDIA/libredfish `src/standard.rs`.

use super::change::version_in;
use super::conversation::Conversation;
use super::decode;
use super::exchange::HttpResponse;
use crate::vendor::Extensions;
use baton_model::machine::{BmcError, NewPassword};
use hyper::Uri;
use hyper::header::HeaderValue;
use serde_json::json;

/// Maximum number of accounts that are read. That is more than the 63 users that IPMI can number.
const ACCOUNTS_MAX: usize = 64;

impl Conversation<'_> {
    /// Fails if the response demands a new password.
    pub(super) fn check_expiry(&self, response: &HttpResponse) -> Result<(), BmcError> {
        if !response.status.is_client_error() {
            return Ok(());
        }
        let body = decode::resource(&response.body).unwrap_or_default();
        // bmcweb has the message beside `error`.
        let messages = [&body["error"], &body].into_iter();
        for message in messages.flat_map(decode::extended_info) {
            let id = message["MessageId"].as_str().unwrap_or_default();
            let account = match id.rsplit('.').next().unwrap_or_default() {
                "PasswordChangeRequired" => message["MessageArgs"][0].as_str().map(Into::into),
                other => match Extensions::factory_passwords().find(|one| *one.message == *other) {
                    Some(factory) => Some(format!("{}{}", self.target.root, factory.path).into()),
                    None => continue,
                },
            };
            return Err(self.remember_refusal(BmcError::PasswordChangeRequired {
                bmc: self.name(),
                account,
                session: self.open_session(),
            }));
        }
        Ok(())
    }

    /// Returns the paths of all accounts. If the account service does not link to them, they are
    /// looked for below the manager, where iDRAC 9 has them.
    async fn accounts(&mut self) -> Result<Vec<Uri>, BmcError> {
        let service = self.linked_from_root("/AccountService").await?;
        let mut path = service.and_then(|service| decode::link_at(&service, "/Accounts"));
        if path.is_none() {
            let managers = self.linked_from_root("/Managers").await?;
            let managers = decode::members(&managers.unwrap_or_default());
            let manager = managers.first().map(|one| one.path().trim_end_matches('/'));
            path = manager.and_then(|manager| decode::link(&format!("{manager}/Accounts")));
        }
        let accounts = match path {
            Some(path) => self.resource(&path).await?,
            None => None,
        };
        let accounts = accounts.ok_or_else(|| self.unsupported("it does not list its accounts"))?;
        self.members(&accounts).await
    }

    /// Returns the path and the ETag of the account with our user name. Ids differ between vendors,
    /// so they are never guessed.
    async fn own_account(&mut self) -> Result<(Uri, Option<HeaderValue>), BmcError> {
        let name = self.target.username.as_deref();
        let name = name.ok_or_else(|| self.unsupported("redfish_username is not set"))?;
        for path in self.accounts().await?.into_iter().take(ACCOUNTS_MAX) {
            if let Some((account, response)) = self.versioned(&path).await?
                && account["UserName"] == name
            {
                return Ok((path, version_in(&response.headers)));
            }
        }
        Err(self.unsupported(&format!(
            "it lists no account `{name}`; the password of a directory user cannot be changed here"
        )))
    }

    pub(super) async fn set_password(&mut self, new: &NewPassword) -> Result<(), BmcError> {
        self.new_password = new.password.clone();
        let result = match self.own_account().await {
            Ok((path, version)) => self.change_account(&path, version).await,
            Err(error) => Err(error),
        };
        match result {
            Err(BmcError::PasswordChangeRequired { account, .. }) => {
                self.set_expired_password(&account.unwrap_or_default())
                    .await
            }
            result => result,
        }
    }

    /// Changes the password at the only resource that the BMC serves until then.
    async fn set_expired_password(&mut self, account: &str) -> Result<(), BmcError> {
        let path = decode::link(account);
        let path = path.ok_or_else(|| self.unsupported("it does not name the expired account"))?;
        let below_root = account.strip_prefix(&*self.target.root);
        let Some(factory) =
            Extensions::factory_passwords().find(|one| below_root == Some(&one.path))
        else {
            return self.change_account(&path, None).await;
        };
        if self.target.username.as_ref() != Some(&factory.user) {
            let user = &factory.user;
            return Err(self.unsupported(&format!("the password of `{user}` must change first")));
        }
        let body = json!({"Attributes": {&*factory.attribute: self.new_password.expose()}});
        let response = self.change(&path, None, &body).await?;
        self.check_change(&response)
    }

    async fn change_account(
        &mut self,
        path: &Uri,
        version: Option<HeaderValue>,
    ) -> Result<(), BmcError> {
        // AMI demands `If-Match`, and `*` matches every version (RFC 9110 §13.1.1).
        let version = version.unwrap_or(HeaderValue::from_static("*"));
        let body = json!({"Password": self.new_password.expose()});
        let response = self.change(path, Some(version), &body).await?;
        self.check_change(&response)
    }
}
