//! Access that was granted by a file, and has ended. The cluster cannot delete such files, so it
//! stores an object of [`Kind::Revocation`].

use super::{Kind, Object, ObjectCommand};
use crate::command::Command;
use crate::env::Env;
use crate::ids::LogIndex;
use crate::json::Json;
use crate::state::ClusterState;
use serde_json::Map;
use uuid::Uuid;

/// The key in the body that has the log entry with which the access has ended.
const INDEX: &str = "index";

/// Whose access has ended.
#[derive(Clone, Copy, Debug)]
pub enum Revoked<'a> {
    /// A user of an `htpasswd` file.
    FileUser(&'a str),
    /// The earlier invitations of a host that has left.
    Host(&'a str),
}

impl Revoked<'_> {
    fn name(self) -> String {
        match self {
            Self::FileUser(name) => format!("user:{name}"),
            Self::Host(name) => format!("host:{}", name.to_ascii_lowercase()),
        }
    }

    /// Returns the log entry with which the access has ended, if it has.
    #[must_use]
    pub fn since(self, state: &ClusterState) -> Option<LogIndex> {
        let stored = state.objects().by_name(Kind::Revocation, &self.name())?;
        stored.fields().get(INDEX)?.as_u64().map(LogIndex)
    }

    /// Returns the command that ends the access as of the log entry `index`.
    #[must_use]
    pub fn command(self, state: &ClusterState, index: LogIndex, env: &Env) -> Command {
        let body = Json::from_map(&Map::from_iter([(INDEX.to_owned(), index.0.into())])).into();
        Command::Object(
            match state.objects().by_name(Kind::Revocation, &self.name()) {
                Some(old) => ObjectCommand::Replace {
                    expect: old.revision,
                    object: Box::new(Object {
                        body,
                        ..Object::clone(old)
                    }),
                },
                None => {
                    let id = Uuid::from_u64_pair(env.entropy.next_u64(), env.entropy.next_u64());
                    ObjectCommand::Create(Box::new(Object {
                        name: Some(self.name().into()),
                        body,
                        ..Object::new(Kind::Revocation, id, env.clock.wall())
                    }))
                }
            },
        )
    }
}
