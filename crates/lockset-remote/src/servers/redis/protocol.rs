//! What is sent to a server: the keys, the scripts, and the commands that call them.

pub(super) mod batch;
pub(super) mod call;
pub(super) mod hash_slots;
pub(super) mod keys;
mod recent;
pub(super) mod script;
pub(super) mod step;

use std::time::Duration;

use super::config::{Config, Servers};
use keys::Keys;
use recent::Recent;
use script::Scripts;

/// What all commands of a store are made from.
pub(crate) struct Protocol {
    pub(super) keys: Keys,
    pub(super) scripts: Scripts,
    pub(super) recent: Recent,
    pub(super) is_cluster: bool,
}

impl Protocol {
    pub(super) fn new(config: &Config) -> Self {
        let keys = config.options.keys.clone();
        let is_cluster = matches!(config.servers, Servers::Cluster(_));
        Self {
            scripts: Scripts::new(&config.options),
            recent: Recent::new(&keys),
            keys,
            is_cluster,
        }
    }

    /// Returns whether the server is known to have hash slots.
    pub(super) fn has_slots(&self) -> bool {
        self.is_cluster || self.recent.has_slots()
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
