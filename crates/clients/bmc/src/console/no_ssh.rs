//! Refuses serial consoles over SSH, in a build without the cargo feature `ssh`.

use super::logins::Attempts;
use crate::redfish::RedfishClient;
use crate::redfish::console::host;
use baton_model::driver::console::SshTarget;
use baton_model::machine::BmcError;
use baton_model::port::console::Terminal;
use std::sync::Arc;

/// Reports the missing feature to `terminal`, without contacting the BMC.
pub(crate) async fn console(
    _: &RedfishClient,
    target: &Arc<SshTarget>,
    _: Attempts<'_>,
    terminal: &dyn Terminal,
) {
    terminal.connected(Err(&BmcError::Unsupported {
        bmc: host(&target.redfish).into(),
        operation: "serial console",
        reason: "this conductor was built without the cargo feature `ssh`; build baton with `--features ssh`".into(),
    }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::logins::ConsoleAttempts;
    use crate::redfish::RedfishConfig;
    use baton_model::driver::console::ConsoleTarget;
    use baton_model::driver::redfish::parse;
    use baton_model::ids::NodeId;
    use baton_model::port::BoxFuture;
    use baton_model::secret::Secret;
    use std::sync::Mutex;

    #[derive(Default)]
    struct Problems(Mutex<Vec<String>>);

    impl Terminal for Problems {
        fn connected(&self, outcome: Result<(), &BmcError>) {
            self.0
                .lock()
                .unwrap()
                .push(outcome.unwrap_err().to_string());
        }

        fn printed(&self, _: &[u8]) {}

        fn typed(&self, _: usize) -> BoxFuture<'_, Vec<u8>> {
            Box::pin(std::future::pending())
        }

        fn has_priority(&self) -> bool {
            true
        }
    }

    #[tokio::test]
    async fn the_error_names_the_feature() {
        let bmc = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let info =
            serde_json::json!({"redfish_address": format!("http://{}", bmc.local_addr().unwrap())});
        let ssh = Arc::new(SshTarget {
            redfish: Arc::new(parse(NodeId(uuid::Uuid::nil()), info.as_object().unwrap()).unwrap()),
            username: "admin".into(),
            password: Secret::new("password".into()),
            may_use_shell: true,
            port: None,
            command: None,
            host_keys: None,
        });
        let (logins, target) = (ConsoleAttempts::default(), ConsoleTarget::Ssh(ssh.clone()));
        let (client, problems) = (
            RedfishClient::new(RedfishConfig::default()),
            Problems::default(),
        );
        console(&client, &ssh, logins.of(&target), &problems).await;
        let problems = problems.0.into_inner().unwrap();
        assert!(
            matches!(&problems[..], [one] if one.contains("`--features ssh`")),
            "{problems:?}"
        );
    }
}
