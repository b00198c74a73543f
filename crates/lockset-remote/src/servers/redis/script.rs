//! A Lua script, and how it gets to a server that does not know it.

use redis::aio::ConnectionLike;
use redis::{Arg, Cmd, ErrorKind, RedisResult, ServerErrorKind};

use super::error::is_unknown_command;

/// The beginning of every script. A replica with `replica-read-only no` would accept the script's
/// writes, and a master may become such a replica while its connections stay open. For a user who
/// may not call `INFO`, `role.rs` checks the role instead.
const ONLY_ON_MASTER: &str = "do
    local info = redis.pcall('INFO', 'replication')
    if type(info) == 'string' and string.find(info, 'role:slave', 1, true) then
        return redis.error_reply('READONLY the server is a replica, and locks need its master')
    end
end
";

/// A script that runs only on a master.
pub(super) struct Script {
    code: String,
    hash: String,
}

impl Script {
    pub(super) fn new(code: &str) -> Self {
        let code = [ONLY_ON_MASTER, code].concat();
        Self { hash: redis::Script::new(&code).get_hash().to_owned(), code }
    }

    /// Returns the code without the check of the server's role.
    pub(super) fn body(&self) -> &str {
        &self.code[ONLY_ON_MASTER.len()..]
    }

    pub(super) fn hash(&self) -> &str {
        &self.hash
    }

    /// Loads the script, and returns the command that repeats `call`, an `EVALSHA` of it.
    ///
    /// If the server lacks `SCRIPT`, or the user may not call it, that command is an `EVAL`, which
    /// also loads the script.
    pub(super) async fn load(
        &self,
        connection: &mut impl ConnectionLike,
        call: &Cmd,
    ) -> RedisResult<Cmd> {
        let denied = ErrorKind::Server(ServerErrorKind::NoPerm);
        match redis::cmd("SCRIPT").arg("LOAD").arg(&self.code).exec_async(connection).await {
            Ok(()) => Ok(call.clone()),
            Err(error) if is_unknown_command(&error) || error.kind() == denied => {
                Ok(self.with_code(call))
            }
            Err(error) => Err(error),
        }
    }

    fn with_code(&self, call: &Cmd) -> Cmd {
        let mut eval = redis::cmd("EVAL");
        eval.arg(&self.code);
        for arg in call.args_iter().skip(2) {
            if let Arg::Simple(arg) = arg {
                eval.arg(arg);
            }
        }
        eval
    }
}
