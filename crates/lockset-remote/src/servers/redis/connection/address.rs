//! Opens connections to a server that the URL names, or that a cluster or a sentinel has listed.

use core::future::ready;
use core::iter::once;
use std::net::{IpAddr, SocketAddr};

use redis::aio::MultiplexedConnection;
use redis::io::AsyncDNSResolver;
use redis::{
    AsyncConnectionConfig, Client, ConnectionAddr, ConnectionInfo, RedisError, RedisFuture,
    RedisResult,
};

use super::CONNECT_TIMEOUT;
use crate::servers::credentials::WRONG_NAME;
use crate::servers::redis::config;

/// Where a server is, and which certificates it may show.
pub(crate) struct Address {
    pub(crate) settings: ConnectionInfo,
    /// The hosts of the URL. A server that is listed by its IP address may have a certificate for one
    /// of these instead: Redis lists addresses by default, and certificates rarely have them.
    aliases: Vec<String>,
}

impl Address {
    /// Returns the address of a server that the URL names.
    pub(crate) const fn named(settings: ConnectionInfo) -> Self {
        Self { settings, aliases: Vec::new() }
    }

    /// Returns the address of a server that one of the servers `by` has listed.
    pub(crate) fn listed(settings: ConnectionInfo, by: &[ConnectionInfo]) -> Self {
        let mut aliases: Vec<_> = by.iter().map(|it| config::host(it).to_owned()).collect();
        aliases.dedup();
        Self { settings, aliases }
    }

    /// Connects and logs in. Nothing is sent before a certificate is accepted.
    pub(crate) async fn connect(
        &self,
        options: AsyncConnectionConfig,
    ) -> RedisResult<MultiplexedConnection> {
        // The callers limit the time of each exchange. A shorter limit in the `redis` crate would
        // discard answers that are merely late.
        let options =
            options.set_connection_timeout(Some(CONNECT_TIMEOUT)).set_response_timeout(None);
        let mismatch = match connect(self.settings.clone(), &options).await {
            Err(error) if is_wrong_name(&error) => error,
            connected => return connected,
        };
        if let ConnectionAddr::TcpTls { host, port, .. } = self.settings.addr()
            && let Ok(address) = host.parse()
        {
            // The `redis` crate checks the certificate against the host that it resolves.
            let options = options.set_dns_resolver(Always(address));
            for alias in &self.aliases {
                match connect(config::at(&self.settings, alias, *port), &options).await {
                    Err(error) if is_wrong_name(&error) => {}
                    connected => return connected,
                }
            }
        }
        Err(mismatch)
    }
}

async fn connect(
    settings: ConnectionInfo,
    options: &AsyncConnectionConfig,
) -> RedisResult<MultiplexedConnection> {
    Client::open(settings)?.get_multiplexed_async_connection_with_config(options).await
}

fn is_wrong_name(error: &RedisError) -> bool {
    error.is_io_error() && error.to_string().contains(WRONG_NAME)
}

/// Resolves every host to one address.
struct Always(IpAddr);

impl AsyncDNSResolver for Always {
    fn resolve<'a, 'b: 'a>(
        &'a self,
        _: &'b str,
        port: u16,
    ) -> RedisFuture<'a, Box<dyn Iterator<Item = SocketAddr> + Send + 'a>> {
        Box::pin(ready(Ok(Box::new(once(SocketAddr::new(self.0, port))) as _)))
    }
}
