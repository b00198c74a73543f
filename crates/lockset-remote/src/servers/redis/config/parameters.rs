//! The parameters of a Redis URL: which of them Lockset reads, ignores and refuses.
//!
//! Programs often share one URL with other clients, whose parameters tune timeouts and pools. These
//! are ignored. Any other parameter may change which lock is meant, so it is refused.

use lockset_api::{Error, ErrorKind};

use crate::servers::credentials;
use crate::servers::redis::protocol::keys::Keys;
use crate::url::{Url, is_in};

/// The settings that apply to all servers of a store.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// Whether to use servers that may evict held locks.
    pub(crate) allows_eviction: bool,
    /// Whether requests wait for the end of leases that the server may have forgotten.
    pub(crate) holds_back: bool,
    pub(crate) keys: Keys,
}

impl Default for Options {
    fn default() -> Self {
        Self { allows_eviction: false, holds_back: true, keys: Keys::default() }
    }
}

impl Options {
    /// Reads the options from the URLs of one store. A parameter in any URL applies to the store.
    pub(crate) fn of(urls: &[Url]) -> Result<Self, Error> {
        let parameters = urls.iter().flat_map(|url| url.parameters.clone()).collect();
        let all = Url { parameters, ..Url::default() };
        let mut keys = Keys::default();
        if let Some(prefix) = all.only("prefix").map_err(refuse)? {
            keys.set_prefix(prefix)?;
        }
        keys.are_plain = match all.only("keys").map_err(refuse)? {
            None => false,
            Some("plain") => true,
            Some(_) => {
                return Err(refuse(
                    "write `keys=plain`, or leave `keys` out for Lockset's own keys",
                ));
            }
        };
        let allows_eviction = match all.only("eviction").map_err(refuse)? {
            None | Some("no") => false,
            Some("allow") => true,
            Some(_) => {
                return Err(refuse(
                    "write `eviction=allow`, or leave `eviction` out to refuse servers that may \
                     evict locks",
                ));
            }
        };
        let holds_back = all.holds_back().map_err(refuse)?;
        Ok(Self { allows_eviction, holds_back, keys })
    }
}

/// Refuses a URL with a parameter that Lockset neither reads nor knows to be harmless.
pub(crate) fn check(url: &Url) -> Result<(), Error> {
    for (key, _) in &url.parameters {
        if is_in(READ, key) || credentials::is_parameter(key) {
            continue;
        }
        let word = key.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
        let has_any = |parts: &str| parts.split_whitespace().any(|part| word.contains(part));
        let advice = match &*word {
            _ if has_any("prefix namespace") => "; for a prefix of all keys, write `prefix=`",
            _ if has_any(HARMLESS_PARTS) || is_in(HARMLESS, &word) => continue,
            "keys" => "; for the keys of other programs' locks, write `keys=plain`",
            "db" | "database" | "dbindex" => "; write the database as in redis://HOST/0",
            _ if has_any("cert ssl tls") => {
                "; certificates are named by `sslrootcert`, `sslcert` and `sslkey`"
            }
            _ => "; remove it, because it may change which lock is meant",
        };
        return Err(refuse(format!("not the URL of a Redis server: {}{advice}", url.unknown(key))));
    }
    Ok(())
}

/// The parameters that Lockset reads, besides those of `credentials.rs`.
const READ: &str = "database db eviction hold_back keys pass password prefix sentinel_password \
    sentinel_password_file sentinel_username ssl tls user username";

/// A parameter is harmless if its name contains one of these. Names are compared in lower case,
/// and without signs such as `_` and `-`.
const HARMLESS_PARTS: &str = "attempts backoff buffer connections encoding healthcheck heartbeat \
    idle keepalive lifetime pipelin pool reconnect retries retry timeout";

/// The other harmless parameters of redis-py, Celery, go-redis, rueidis, ioredis, node-redis,
/// Lettuce, Jedis, redis-rs, StackExchange.Redis, Predis and Symfony. Those that weaken TLS do not
/// apply: Lockset always checks the server's certificate.
const HARMLESS: &str = "\
    abortconnect alias allowadmin async asyncconnect autoresendunfulfilledcommands \
    autoresubscribe charset class clientcache clientinfo clientname commandsqueuemaxlength \
    compression connectionname connmaxage decoderesponses disableclientinfo disableidentity \
    disableindentity disableofflinequeue driver dropbuffersupport enableofflinequeue \
    enablereadycheck errors failover family insecure insecureskipverify ipfamily lazy \
    lazyconnect legacymode libname libraryname libraryversion libversion maxactive \
    maxactiveconns maxconnage maxflushdelay maxredirections maxredirects maxtotal maxwait \
    maxwaitmillis nodelay persistent persistentid pinginterval protocol readfrom readonly \
    rejectunauthorized resp returnbuffers routebylatency routerandomly scalereads serializer \
    showfriendlyerrorstack singleconnectionclient skipverify socketfamily socketnodelay \
    socketreadsize sslcertreqs sslcheckhostname sslciphers sslminversion sslprotocols \
    sslverifypeer sslverifypeername stringnumbers tcpnodelay testonborrow testonreturn \
    tlsrejectunauthorized unstableresp3 verifypeer";

fn refuse(why: impl Into<String>) -> Error {
    Error::new(ErrorKind::Config, why)
}

#[cfg(test)]
mod tests {
    use crate::redis::Redis;

    fn refusal(query: &str) -> String {
        Redis::new(&format!("redis://h?{query}")).expect_err(query).to_string()
    }

    #[test]
    fn parameters_of_other_clients_are_ignored() {
        let harmless = "\
            socket_connect_timeout health_check_interval decode_responses ssl_cert_reqs \
            max_connections retry_on_timeout dial_timeout pool_size min_idle_conns client_name \
            conn_max_lifetime maxRetriesPerRequest family lazyConnect keepAlive clientName \
            protocol read_write_timeout persistent tcp-keepalive TIMEOUT visibility_timeout";
        for key in harmless.split_whitespace() {
            Redis::new(&format!("redis://h?{key}=1")).expect(key);
        }
    }

    #[test]
    fn parameters_that_may_change_the_lock_are_refused() {
        for (key, advice) in [
            ("key_prefix", "`prefix=`"),
            ("keyPrefix", "`prefix=`"),
            ("Prefix", "`prefix=`"),
            ("pool_namespace", "`prefix=`"),
            ("KEYS", "`keys=plain`"),
            ("dbindex", "redis://HOST/0"),
            ("tls_ca_file", "`sslrootcert`"),
            ("master_name", "remove it"),
            ("prefx", "remove it"),
        ] {
            let said = refusal(&format!("{key}=1"));
            assert!(said.contains(&format!("`{key}` is unknown")), "{said}");
            assert!(said.contains(advice), "{said}");
        }
        assert!(!refusal("password=a&hunter2").contains("hunter2"));
        assert!(Redis::new("redis+cluster://g,h?namespace=a").is_err());
        assert!(Redis::sentinel(&["redis://g"], "redis://m?namespace=a").is_err());
    }

    #[test]
    fn invalid_values_are_refused() {
        for (query, advice) in [
            ("keys=Plain", "`keys=plain`"),
            ("keys", "`keys=plain`"),
            ("eviction=yes", "`eviction=allow`"),
            ("hold_back=no", "`hold_back=off`"),
            ("prefix=", "leave it out"),
            ("prefix=a&prefix=b", "two different values"),
            ("prefix=a{", "hash tag"),
            ("prefix={}", "hash tag"),
            ("prefix=a}", "hash tag"),
            ("db=0&db=1", "redis://HOST/0"),
            ("sslrootcert=system", "rediss://"),
            ("sslcert=a.crt&sslkey=a.key", "rediss://"),
        ] {
            assert!(refusal(query).contains(advice), "{}", refusal(query));
        }
        assert!(Redis::sentinel(&["redis://g?prefix=a"], "redis://m?prefix=b").is_err());
    }
}
