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
#[cfg(feature = "redis-tls")]
use crate::servers::credentials::Secured;
use crate::servers::credentials::{Password, WRONG_NAME};
use crate::servers::redis::config;
use crate::store::StoreError;

/// Where a server is, how to log in there, and which certificates it may show.
#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) settings: ConnectionInfo,
    /// Replaces the password in `settings`.
    pub(crate) password: Option<Password>,
    /// Replace the certificates in `settings`.
    #[cfg(feature = "redis-tls")]
    pub(crate) certificates: Option<Secured<redis::TlsCertificates>>,
    /// The hosts of the URL. A server that is listed by its IP address may have a certificate for one
    /// of these instead: Redis lists addresses by default, and certificates rarely have them.
    aliases: Vec<String>,
    origin: Origin,
}

/// How the store knows a server.
#[derive(Clone, Copy)]
enum Origin {
    /// The URL names only this server.
    Url,
    /// The URL names this server, and the store has others.
    Seed,
    Listed(Lister),
}

/// The servers that have listed an address.
#[derive(Clone, Copy)]
pub(crate) enum Lister {
    Cluster,
    Sentinels,
}

impl Address {
    /// Returns the address of a server that the URL names.
    pub(crate) const fn named(settings: ConnectionInfo, password: Option<Password>) -> Self {
        Self {
            settings,
            password,
            #[cfg(feature = "redis-tls")]
            certificates: None,
            aliases: Vec::new(),
            origin: Origin::Url,
        }
    }

    /// Returns the same address for a store with several servers.
    pub(crate) fn among_others(self) -> Self {
        Self { origin: Origin::Seed, ..self }
    }

    /// Returns these settings for a server that one of the servers `by` has listed.
    pub(crate) fn listed(&self, host: &str, port: u16, lister: Lister, by: &[Self]) -> Self {
        let mut aliases: Vec<_> =
            by.iter().map(|it| config::host(&it.settings).to_owned()).collect();
        aliases.dedup();
        let settings = config::at(&self.settings, host, port);
        Self { settings, aliases, origin: Origin::Listed(lister), ..self.clone() }
    }

    /// Names this server in its error, unless the store's label does. Says who has listed a server
    /// that cannot be reached.
    pub(crate) fn blame(&self, error: StoreError) -> StoreError {
        let advice = match self.origin {
            Origin::Url => return error,
            Origin::Listed(lister) if error.is_unreachable() && !error.is_final() => {
                lister.advice()
            }
            _ => return error.at(self.settings.addr()),
        };
        error.reworded(|said| format!("{said}; {advice}")).at(self.settings.addr())
    }

    /// Returns the password of the latest connection.
    pub(crate) fn last_password(&self) -> Option<String> {
        self.password.as_ref().map(Password::last)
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
        let settings = self.current()?;
        let mismatch = match connect(settings.clone(), &options).await {
            Err(error) if is_wrong_name(&error) => error,
            #[cfg(feature = "redis-tls")]
            Err(error) if error.is_connection_dropped() && !error.is_connection_refusal() => {
                return Err(self.missed_alert().await.unwrap_or(error));
            }
            connected => return connected,
        };
        if let ConnectionAddr::TcpTls { host, port, .. } = self.settings.addr()
            && let Ok(address) = host.parse()
        {
            // The `redis` crate checks the certificate against the host that it resolves.
            let options = options.set_dns_resolver(Always(address));
            for alias in &self.aliases {
                match connect(config::at(&settings, alias, *port), &options).await {
                    Err(error) if is_wrong_name(&error) => {}
                    connected => return connected,
                }
            }
        }
        Err(mismatch)
    }

    /// Returns the alert of a server that rejects the client's certificate.
    #[cfg(feature = "redis-tls")]
    async fn missed_alert(&self) -> Option<RedisError> {
        use crate::servers::{credentials::is_client_rejected, handshake};

        let ConnectionAddr::TcpTls { host, port, .. } = self.settings.addr() else { return None };
        let host =
            if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let certificates = self.certificates.as_ref().map(Secured::certificates);
        let alert = handshake::failure(&host, certificates.unwrap_or_default()).await?;
        is_client_rejected(&alert.to_string()).then(|| alert.into())
    }

    /// Returns the settings with the current password and certificates.
    fn current(&self) -> RedisResult<ConnectionInfo> {
        let mut login = self.settings.redis_settings().clone();
        if let Some(password) = &self.password {
            login = login.set_password(password.current());
        }
        let settings = self.settings.clone().set_redis_settings(login);
        #[cfg(feature = "redis-tls")]
        if let Some(certificates) = &self.certificates {
            let client = Client::build_with_tls(settings, certificates.current())?;
            return Ok(client.get_connection_info().clone());
        }
        Ok(settings)
    }
}

impl Lister {
    const fn advice(self) -> &'static str {
        match self {
            Self::Cluster => {
                "the cluster lists this address; if clients need another one, set the node's \
                 `cluster-announce-ip` and `cluster-announce-port`"
            }
            Self::Sentinels => {
                "the sentinels list this address; if clients need another one, use that in `sentinel \
                 monitor`, and set each server's `replica-announce-ip` and `replica-announce-port`"
            }
        }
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
