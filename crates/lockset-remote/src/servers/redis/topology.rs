//! Finds the server for a script: behind one address, behind sentinels, or in a cluster.

mod cluster;
mod endpoint;
#[cfg(feature = "redis-connection-manager")]
mod manager;
mod master;
pub(super) mod sentinel;

use std::sync::Arc;
use std::time::Duration;

use redis::FromRedisValue;

use super::config::{Config, Servers, Target};
use super::connection::{Answer, Server};
use super::error::from_single_server;
use super::ops::wait::Waiting;
use super::protocol::call::Call;
use crate::store::{StoreError, Wake};
use cluster::Cluster;
use endpoint::Endpoint;
#[cfg(feature = "redis-connection-manager")]
use manager::Managed;
use master::Master;

/// How often a store with waiters or holders checks whether their server is still the master.
pub(super) const FOLLOW: Duration = Duration::from_secs(1);

pub(super) enum Topology {
    One(Box<Endpoint>),
    Master(Box<Master>),
    Cluster(Box<Cluster>),
    #[cfg(feature = "redis-connection-manager")]
    Managed(Managed),
}

impl Topology {
    pub(super) fn new(config: &Config, waiting: &Arc<Waiting>) -> Self {
        let options = &config.options;
        match &config.servers {
            Servers::One(target) => match (**target).clone() {
                Target::Address(address) => {
                    let server = Server::new(address, options, waiting);
                    Self::One(Box::new(Endpoint::new(server)))
                }
                Target::Master(sentinels) => {
                    Self::Master(Box::new(Master::new(sentinels, options, waiting)))
                }
            },
            Servers::Cluster(nodes) => {
                Self::Cluster(Box::new(Cluster::new(nodes.clone(), options, waiting)))
            }
            #[cfg(feature = "redis-connection-manager")]
            Servers::Managed(manager) => Self::Managed(Managed::new(manager.clone(), options)),
        }
    }

    /// Runs a script. In a cluster, `slot` returns the slot of the script's keys. `call` prepares
    /// the call of the script. Its argument is the channel on which the server can push messages,
    /// or an empty text if the connection receives none.
    pub(super) async fn run<'s, T: FromRedisValue>(
        &self,
        slot: impl FnOnce() -> u16 + Send,
        call: impl Fn(&Arc<str>) -> Call<'s> + Send + Sync,
    ) -> Result<Answer<T>, StoreError> {
        match self {
            Self::One(server) => server.run(&call).await.map_err(from_single_server),
            // Boxed, so that these large futures do not enlarge the future for a single server.
            Self::Master(master) => Box::pin(master.run(&call)).await,
            Self::Cluster(cluster) => Box::pin(cluster.run(slot(), &call)).await,
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(managed) => {
                Box::pin(managed.run(&call)).await.map_err(from_single_server)
            }
        }
    }

    /// Runs a script that reads or changes the server's membership of a quorum (`redlock.rs`). Such
    /// a script concerns no particular lock. Fails for a cluster, which cannot be a member.
    pub(super) async fn run_on_single_server<'s, T: FromRedisValue>(
        &self,
        call: impl Fn(&Arc<str>) -> Call<'s> + Send + Sync,
    ) -> Result<Answer<T>, StoreError> {
        match self {
            Self::One(server) => server.run(&call).await,
            Self::Master(master) => Box::pin(master.run(&call)).await,
            Self::Cluster(_) => Err(StoreError::refused("a cluster cannot belong to a quorum")),
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(managed) => Box::pin(managed.run(&call)).await,
        }
    }

    /// Waits for the `news` of a waiter. Ends the wait if its locks move to another
    /// server, and rejects a grant by a master that is deposed.
    pub(super) async fn wait(
        &self,
        slot: impl FnOnce() -> u16 + Send,
        news: impl Future<Output = Result<Wake, StoreError>>,
    ) -> Result<Wake, StoreError> {
        match self {
            Self::One(endpoint) => endpoint.wait(news).await,
            Self::Master(master) => Box::pin(master.wait(news)).await,
            Self::Cluster(cluster) => Box::pin(cluster.wait(slot(), news)).await,
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(_) => news.await,
        }
    }

    /// Checks once whether the locks have moved to another server. That raises an alarm: see
    /// `reporter.rs`. Returns whether the store gets no alarms from its server, and has to poll.
    pub(super) async fn follow(&self, slot: u16) -> bool {
        match self {
            Self::One(endpoint) => endpoint.check().await,
            Self::Master(master) => master.check().await,
            Self::Cluster(cluster) => cluster.check(slot).await,
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(_) => return true,
        }
        false
    }

    /// Returns a number for the server that has this slot, as far as the store knows.
    pub(super) fn server_of(&self, slot: impl FnOnce() -> u16) -> u64 {
        let Self::Cluster(cluster) = self else { return 0 };
        cluster.known_owner_of(slot()).map_or(0, |node| crate::holder::hash(&node))
    }

    /// Whether sentinels or other nodes have answered lately, and can replace a failed master.
    pub(super) fn may_fail_over(&self) -> bool {
        match self {
            Self::One(_) => false,
            Self::Master(master) => master.is_watched(),
            Self::Cluster(cluster) => cluster.is_alive(),
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(_) => false,
        }
    }
}
