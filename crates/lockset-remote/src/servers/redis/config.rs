//! Parses Redis URLs into server addresses and connection settings.

pub(super) mod parameters;

use std::path::Path;
use std::slice;

use lockset_api::{Error, ErrorKind};
use redis::io::tcp::socket2::TcpKeepalive;
use redis::{Client, ConnectionAddr, ConnectionInfo, IntoConnectionInfo, ProtocolVersion};

use super::connection::Address;
use super::topology::sentinel::Sentinels;
use crate::secrets::Secrets;
#[cfg(feature = "redis-tls")]
use crate::servers::credentials::Certificates;
use crate::servers::credentials::{Password, is_for_tls, login, password_in};
use crate::servers::net::KEEPALIVE;
#[cfg(feature = "redis-tls")]
use crate::servers::tls;
use crate::url::{Url, built_without, decode, file, part, with_parameter};
use parameters::Options;

#[derive(Clone)]
pub(super) struct Config {
    /// The servers' URL without secrets and parameters.
    address: String,
    pub(super) servers: Servers,
    pub(super) options: Options,
    /// The certificates so far. A connection's settings take them only all at once.
    #[cfg(feature = "redis-tls")]
    certificates: Certificates,
}

const PORT: u16 = 6379;
/// The default port of sentinels, the Redis processes that watch a master.
const SENTINEL: u16 = 26379;

impl Config {
    fn of(address: String, servers: Servers) -> Self {
        Self {
            address,
            servers,
            options: Options::default(),
            #[cfg(feature = "redis-tls")]
            certificates: Certificates::default(),
        }
    }

    /// Returns the URL without secrets, with the settings that decide which locks are meant.
    pub(super) fn label(&self) -> String {
        let label = self.address.clone() + &self.options.keys.query();
        let Servers::One(target) = &self.servers else { return label };
        let (Target::Address(server) | Target::Master(Sentinels { master: server, .. })) =
            &**target;
        match (server.settings.redis_settings().db(), server.settings.addr()) {
            (0, _) => label,
            (db, ConnectionAddr::Unix(_)) => with_parameter(&label, "db", &db.to_string()),
            (db, _) => format!("{}/{db}{}", self.address, self.options.keys.query()),
        }
    }

    pub(super) fn parse(url: &str) -> Result<Self, Error> {
        let url = read(url)?;
        Self::of_url(&url)?.with_parameters(&[url])
    }

    /// Applies the parameters that concern the whole store.
    fn with_parameters(mut self, urls: &[Url]) -> Result<Self, Error> {
        self.options = Options::of(urls)?;
        #[cfg(feature = "redis-tls")]
        {
            let parameters = urls.iter().flat_map(|url| url.parameters.clone()).collect();
            self.certificates = Certificates::of(&Url { parameters, ..Url::default() })?;
            self.use_certificates()?;
        }
        Ok(self)
    }

    fn of_url(url: &Url) -> Result<Self, Error> {
        let path = decode(url.path.trim_start_matches('/')).map_err(not_a_url)?;
        match url.scheme.split_once('+') {
            Some((_, "cluster")) => {
                Self::of_cluster(infos(url, PORT, &login(url)?, number(url, &path)?)?)
            }
            Some((_, "sentinel")) => {
                let (name, db) = path.split_once('/').unwrap_or((&path, ""));
                // The user and the password in front of the hosts are for the master.
                let sentinels = infos(url, SENTINEL, &sentinel_login(url)?, 0)?;
                Self::of_sentinels(sentinels, master(url, name, db)?)
            }
            None if url.scheme != "unix" => {
                match &infos(url, PORT, &login(url)?, number(url, &path)?)?[..] {
                    [server] => Ok(Self::of_server(server.clone())),
                    _ => Err(refuse(
                        "the URL has several hosts, so it must say what they are: a cluster \
                         (redis+cluster://HOST,HOST), sentinels \
                         (redis+sentinel://HOST,HOST/MASTER) or a quorum \
                         (redlock:redis://HOST,redis://HOST,redis://HOST)",
                    )),
                }
            }
            None | Some((_, "unix")) if url.hosts.is_empty() && !path.is_empty() => {
                let db = url.parameter(DATABASE).unwrap_or_default();
                let socket = ConnectionAddr::Unix(format!("/{path}").into());
                Ok(Self::of_server(info(socket, &login(url)?, number(url, db)?)?))
            }
            _ => Err(not_a_url(
                "the path of a socket follows three slashes, as in redis+unix:///run/redis.sock",
            )),
        }
    }

    pub(super) fn sentinel(urls: &[impl AsRef<str>], name: &str) -> Result<Self, Error> {
        if urls.is_empty() {
            return Err(refuse("no server was given"));
        }
        let mut urls = urls.iter().map(|url| read(url.as_ref())).collect::<Result<Vec<_>, _>>()?;
        let mut sentinels = Vec::new();
        for url in &urls {
            let db = number(url, url.path.trim_start_matches('/'))?;
            let login = match login(url)? {
                (None, None) => sentinel_login(url)?,
                own => own,
            };
            sentinels.extend(infos(url, PORT, &login, db)?);
        }
        let is_url = name.contains("://");
        let url = read(&if is_url { name.into() } else { format!("redis://{name}") })?;
        let name = url.hosts.split(':').next().unwrap_or_default();
        let master = master(&url, name, url.path.trim_start_matches('/'))?;
        urls.push(url);
        Self::of_sentinels(sentinels, master)?.with_parameters(&urls)
    }

    pub(super) fn of_client(client: &Client) -> Self {
        let settings = client.get_connection_info();
        let password = settings.redis_settings().password().map(|it| Password::fixed(it.into()));
        let server = Address::named(for_locks(settings.clone()), password);
        #[cfg(feature = "redis-tls")]
        if has_tls(&server) {
            tls::choose_cryptography();
        }
        Self::of_server(server)
    }

    #[cfg(feature = "redis-connection-manager")]
    pub(super) fn of_manager(manager: redis::aio::ConnectionManager) -> Self {
        Self::of("the connection manager's Redis".to_owned(), Servers::Managed(manager))
    }

    fn of_server(server: Address) -> Self {
        let label = format!("{}://{}", scheme_of(&server), place(&server));
        Self::of(label, Servers::One(Box::new(Target::Address(server))))
    }

    fn of_cluster(nodes: Vec<Address>) -> Result<Self, Error> {
        if nodes.iter().any(|node| node.settings.redis_settings().db() != 0) {
            return Err(refuse("a cluster of Redis servers has only database 0"));
        }
        let label = format!("{}+cluster://{}", scheme_of(&nodes[0]), addresses(&nodes));
        Ok(Self::of(label, Servers::Cluster(nodes)))
    }

    fn of_sentinels(sentinels: Vec<Address>, master: Address) -> Result<Self, Error> {
        let scheme = scheme_of(&master);
        let name = host(&master.settings);
        if name.is_empty() {
            return Err(refuse(
                "the URL of sentinels must name the master: redis+sentinel://HOST,HOST/MASTER",
            ));
        }
        let label = format!("{scheme}+sentinel://{}/{}", addresses(&sentinels), part(name));
        let master = Target::Master(Sentinels { sentinels, master });
        Ok(Self::of(label, Servers::One(Box::new(master))))
    }

    /// Returns the passwords of all servers and sentinels.
    pub(super) fn secrets(&self) -> Secrets {
        let servers: Vec<_> = match &self.servers {
            Servers::One(target) => match &**target {
                Target::Address(server) => vec![server],
                Target::Master(Sentinels { sentinels, master }) => {
                    sentinels.iter().chain([master]).collect()
                }
            },
            Servers::Cluster(nodes) => nodes.iter().collect(),
            // A manager does not reveal its settings.
            #[cfg(feature = "redis-connection-manager")]
            Servers::Managed(_) => Vec::new(),
        };
        Secrets::new(servers.iter().flat_map(|server| &server.password).flat_map(Password::recent))
    }

    /// Makes every connection to a server log in with the password in this file. Sentinels keep
    /// their own password.
    pub(super) fn with_password_file(mut self, path: &Path) -> Result<Self, Error> {
        let (servers, _) = self.servers.settings("the password")?;
        let password = password_in(path)?;
        for server in servers {
            server.password = Some(password.clone());
        }
        Ok(self)
    }

    /// Changes the certificates of every connection. All of them must use TLS.
    #[cfg(feature = "redis-tls")]
    pub(super) fn with_certificates(
        mut self,
        change: impl FnOnce(&mut Certificates),
    ) -> Result<Self, Error> {
        let (servers, sentinels) = self.servers.settings("certificates")?;
        if !servers.iter().chain(&*sentinels).all(has_tls) {
            return Err(refuse("certificates can be used only with a rediss: URL"));
        }
        change(&mut self.certificates);
        self.use_certificates()?;
        Ok(self)
    }

    /// Puts the certificates into the settings of all connections that use TLS.
    #[cfg(feature = "redis-tls")]
    fn use_certificates(&mut self) -> Result<(), Error> {
        if self.certificates.is_empty() {
            return Ok(());
        }
        let certificates =
            self.certificates.secure(|Certificates { roots, identity, .. }| {
                roots.as_deref().map(tls::roots).transpose()?;
                identity.as_ref().map(tls::identity).transpose()?;
                let client_tls = identity.clone().map(|identity| redis::ClientTlsConfig {
                    client_cert: identity.certificate,
                    client_key: identity.key,
                });
                Ok(redis::TlsCertificates { client_tls, root_cert: roots.clone() })
            })?;
        let (servers, sentinels) = self.servers.settings("certificates")?;
        for server in servers.iter_mut().chain(sentinels).filter(|server| has_tls(server)) {
            server.certificates = Some(certificates.clone());
        }
        Ok(())
    }
}

#[derive(Clone)]
pub(super) enum Servers {
    One(Box<Target>),
    /// One or more nodes of a cluster. The client asks these nodes for the addresses of the others.
    Cluster(Vec<Address>),
    /// The server behind the user's connection manager.
    #[cfg(feature = "redis-connection-manager")]
    Managed(redis::aio::ConnectionManager),
}

impl Servers {
    /// Returns the settings of the servers, and those of their sentinels. Fails for a connection
    /// manager, on which the store cannot set `what`.
    #[allow(clippy::unnecessary_wraps, unused_variables, reason = "only a manager fails")]
    fn settings(&mut self, what: &str) -> Result<(&mut [Address], &mut [Address]), Error> {
        match self {
            Self::One(target) => Ok(match &mut **target {
                Target::Address(server) => (slice::from_mut(server), &mut []),
                Target::Master(all) => (slice::from_mut(&mut all.master), &mut all.sentinels),
            }),
            Self::Cluster(nodes) => Ok((nodes, &mut [])),
            #[cfg(feature = "redis-connection-manager")]
            Self::Managed(_) => {
                Err(refuse(&format!("set {what} on the connection manager's client")))
            }
        }
    }
}

/// A single server.
#[derive(Clone)]
pub(super) enum Target {
    Address(Address),
    /// The master that these sentinels name.
    Master(Sentinels),
}

fn refuse(why: &str) -> Error {
    Error::new(ErrorKind::Config, why)
}

fn not_a_url(why: &str) -> Error {
    refuse(&format!("not the URL of a Redis server: {why}"))
}

/// The parameters by which some clients choose the database.
const DATABASE: &[&str] = &["db", "database"];

fn sentinel_login(url: &Url) -> Result<Login, Error> {
    let parameter = |key| url.parameter(&[key]).map(str::to_owned);
    let password = match (parameter("sentinel_password"), parameter("sentinel_password_file")) {
        (password, None) => password.map(Password::fixed),
        (None, Some(path)) => Some(password_in(Path::new(&path))?),
        (Some(_), Some(_)) => {
            return Err(refuse(
                "the URL has both `sentinel_password` and `sentinel_password_file`; remove one",
            ));
        }
    };
    Ok((parameter("sentinel_username"), password))
}

/// Splits a URL into its parts, and checks its scheme and the names of its parameters.
fn read(url: &str) -> Result<Url, Error> {
    let url = Url::parse(url).map_err(not_a_url)?;
    let (protocol, _) = url.scheme.split_once('+').unwrap_or((&url.scheme, ""));
    if !["redis", "rediss", "valkey", "valkeys", "unix"].contains(&protocol) {
        return Err(not_a_url("it does not begin with redis://"));
    }
    let asks_for_tls = |value: &str| ["1", "true", "yes"].contains(&&*value.to_lowercase());
    let advice = if url.scheme.ends_with("unix") {
        "a socket has no TLS, so remove that parameter"
    } else {
        "the URL of a Redis server with TLS begins with rediss://"
    };
    if !is_tls(&url) && url.parameter(&["ssl", "tls"]).is_some_and(asks_for_tls) {
        return Err(refuse(&format!("a parameter asks for TLS, but {advice}")));
    }
    parameters::check(&url)?;
    if let Some((key, _)) = url.parameters.iter().find(|(key, _)| is_for_tls(key) && !is_tls(&url))
    {
        return Err(refuse(&format!("`{key}` needs TLS, but {advice}")));
    }
    if is_tls(&url) && !cfg!(feature = "redis-tls") {
        return Err(built_without("redis-tls"));
    }
    #[cfg(feature = "redis-tls")]
    if is_tls(&url) {
        tls::choose_cryptography();
    }
    Ok(url)
}

fn is_tls(url: &Url) -> bool {
    url.scheme.starts_with("rediss") || url.scheme.starts_with("valkeys")
}

#[cfg(feature = "redis-tls")]
fn has_tls(server: &Address) -> bool {
    matches!(server.settings.addr(), ConnectionAddr::TcpTls { .. })
}

/// A user and a password.
type Login = (Option<String>, Option<Password>);

fn infos(url: &Url, port: u16, login: &Login, db: i64) -> Result<Vec<Address>, Error> {
    let hosts = url.addresses(port).map_err(not_a_url)?;
    hosts.iter().map(|host| info(address(url, host), login, db)).collect()
}

/// Returns the settings of the master behind [`Sentinels`].
fn master(url: &Url, name: &str, db: &str) -> Result<Address, Error> {
    info(address(url, &format!("{name}:{PORT}")), &login(url)?, number(url, db)?)
}

fn address(url: &Url, host: &str) -> ConnectionAddr {
    let (host, port) = split(host).unwrap_or((host, PORT));
    let host = host.trim_matches(['[', ']']).to_owned();
    if is_tls(url) {
        ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None }
    } else {
        ConnectionAddr::Tcp(host, port)
    }
}

/// Reads the number of a database. Some clients take the number from a URL parameter, and others
/// only from the path. Refuses a URL in which the parameter and the path differ, because those
/// clients would use different databases.
fn number(url: &Url, db: &str) -> Result<i64, Error> {
    let read = |db: &str| if db.is_empty() { Ok(0_i64) } else { db.parse() };
    let number = read(db).map_err(|_| not_a_url("a database is a number, as in redis://HOST/0"))?;
    let mut given = url.parameters.iter().filter(|(key, _)| DATABASE.contains(&&**key));
    if given.any(|(_, other)| read(other) != Ok(number)) {
        return Err(refuse("write the database as the path of the URL, as in redis://HOST/0"));
    }
    Ok(number)
}

fn info(addr: ConnectionAddr, login: &Login, db: i64) -> Result<Address, Error> {
    let (user, password) = login;
    let info = addr
        .into_connection_info()
        .map_err(|error| not_a_url("its address cannot be used").with_source(error))?;
    // Sending the library's name (`CLIENT SETINFO`) would need Redis 7.2 and one more permission.
    let mut settings = info.redis_settings().clone().set_db(db).set_skip_set_lib_name();
    if let Some(user) = user {
        settings = settings.set_username(user);
    }
    Ok(Address::named(for_locks(info.set_redis_settings(settings)), password.clone()))
}

/// Adds the settings that a connection for locks needs. Keeps the user's own TCP keep-alive.
fn for_locks(info: ConnectionInfo) -> ConnectionInfo {
    // In RESP2, the older version of the protocol, a connection that is subscribed to a channel
    // cannot run scripts.
    let settings = info.redis_settings().clone().set_protocol(ProtocolVersion::RESP3);
    let keepalive = info.tcp_settings().keepalive().cloned().unwrap_or_else(|| {
        let keepalive =
            TcpKeepalive::new().with_time(KEEPALIVE.idle).with_interval(KEEPALIVE.interval);
        // Windows Server 2016 lacks this option, and every connection would fail.
        if cfg!(windows) { keepalive } else { keepalive.with_retries(KEEPALIVE.probes) }
    });
    // Turns off Nagle's algorithm, which could hold back a small command until the server has
    // acknowledged the previous one.
    let tcp = info.tcp_settings().clone().set_nodelay(true).set_keepalive(keepalive);
    info.set_redis_settings(settings).set_tcp_settings(tcp)
}

/// Returns a copy of these settings with the address of another server.
pub(super) fn at(info: &ConnectionInfo, host: &str, port: u16) -> ConnectionInfo {
    let host = host.to_owned();
    let addr = match info.addr().clone() {
        ConnectionAddr::TcpTls { insecure, tls_params, .. } => {
            ConnectionAddr::TcpTls { host, port, insecure, tls_params }
        }
        _ => ConnectionAddr::Tcp(host, port),
    };
    info.clone().set_addr(addr)
}

/// Returns the host of a server, or an empty text for a Unix socket.
pub(super) fn host(info: &ConnectionInfo) -> &str {
    match info.addr() {
        ConnectionAddr::Tcp(host, _) | ConnectionAddr::TcpTls { host, .. } => host,
        _ => "",
    }
}

/// Splits a server's `HOST:PORT`; the host may be an IPv6 address without brackets.
pub(super) fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

fn addresses(infos: &[Address]) -> String {
    infos.iter().map(place).collect::<Vec<_>>().join(",")
}

/// Returns the address of a server as it stands in a URL.
fn place(server: &Address) -> String {
    match server.settings.addr() {
        ConnectionAddr::Unix(path) => file(path),
        ConnectionAddr::Tcp(host, port) | ConnectionAddr::TcpTls { host, port, .. }
            if host.contains(':') =>
        {
            format!("[{host}]:{port}")
        }
        address => address.to_string().replace(char::is_control, "?"),
    }
}

fn scheme_of(server: &Address) -> &'static str {
    match server.settings.addr() {
        ConnectionAddr::TcpTls { .. } => "rediss",
        ConnectionAddr::Unix(_) => "redis+unix",
        _ => "redis",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The settings of the first server that the URL names. They are printed without the password.
    fn settings(url: &str) -> String {
        match Config::parse(url).unwrap_or_else(|error| panic!("{url}: {error}")).servers {
            Servers::Cluster(nodes) => format!("{:?}", nodes[0].settings),
            #[cfg(feature = "redis-connection-manager")]
            Servers::Managed(_) => unreachable!("a URL has no manager"),
            Servers::One(target) => match *target {
                Target::Address(server) => format!("{:?}", server.settings),
                Target::Master(sentinels) => format!("{:?}", sentinels.master.settings),
            },
        }
    }

    #[test]
    fn database_does_not_depend_on_spelling() {
        let third = settings("redis://h/3");
        for url in
            ["valkey://H:6379/3/", "redis://h/%33?db=3", " redis://h/3?database=3&timeout=1\n"]
        {
            assert_eq!(settings(url), third, "{url}");
        }
        assert_ne!(settings("redis://h"), third);
        assert_eq!(settings("redis+sentinel://a,b/h/3"), third);
        assert_eq!(settings("redis://h/"), settings("redis://h/0?db=0"));
        assert_eq!(settings("unix:///s?db=3"), settings("redis+unix:/s?database=3"));
        for url in ["redis://h?db=3", "redis://h/1?db=3", "redis+sentinel://a/m?db=3"] {
            assert!(Config::parse(url).is_err(), "{url}");
        }
    }

    #[cfg(feature = "redis-tls")]
    #[test]
    fn master_and_sentinels_may_differ_in_tls() {
        let uses_tls = |sentinel, master| {
            let mut config = Config::sentinel(&[sentinel], master).unwrap();
            let (masters, sentinels) = config.servers.settings("TLS").unwrap();
            [&sentinels[0], &masters[0]].map(has_tls)
        };
        assert_eq!(uses_tls("redis://a", "rediss://m"), [false, true]);
        assert_eq!(uses_tls("rediss://a", "m"), [true, false]);
    }

    #[test]
    fn every_url_may_allow_eviction() {
        let url = "redis://h?eviction=allow&timeout=5";
        for (config, allows) in [
            (Config::parse(url), true),
            (Config::parse("redis+sentinel://a,b/m?eviction=allow"), true),
            (Config::parse("redis+cluster://g,h?eviction=allow"), true),
            (Config::sentinel(&[url], "m"), true),
            (Config::parse("redis://h?eviction=no"), false),
        ] {
            assert_eq!(config.unwrap().options.allows_eviction, allows);
        }
    }
}
