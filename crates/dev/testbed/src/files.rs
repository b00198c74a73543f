//! Runs other programs to create files for servers: TLS certificates, and the data of an empty
//! database.

use std::env;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::Error;
use crate::supervised::{Program, find, isolated};

/// A server with a TLS port. Its certificate is signed by an authority that is created with the
/// server.
///
/// Clients must trust this [`authority`](Self::authority), and may show a
/// [`client_certificate`](Self::client_certificate).
#[derive(Debug)]
pub struct Tls<S> {
    pub(crate) server: S,
    pub(crate) addr: SocketAddr,
    pub(crate) authority: PathBuf,
}

impl<S> Tls<S> {
    /// Returns the address of the TLS port.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the path of the root certificate that clients must trust, a PEM file.
    #[must_use]
    pub fn authority(&self) -> PathBuf {
        self.authority.clone()
    }

    /// Returns the path of a client's certificate for the name `client`, which the authority has
    /// signed.
    #[must_use]
    pub fn client_certificate(&self) -> PathBuf {
        self.authority.with_file_name("client.crt")
    }

    /// Returns the path of the key of that certificate.
    #[must_use]
    pub fn client_key(&self) -> PathBuf {
        self.authority.with_file_name("client.key")
    }

    /// Replaces the certificate of `owner`, which is `server` or `client`, and returns its path. The
    /// key stays. A server shows the new certificate after a restart.
    ///
    /// `signer` is `authority` or the owner. `extensions` are lines for OpenSSL, such as
    /// `subjectAltName=DNS:localhost`. Without any, the certificate has version 1.
    ///
    /// # Errors
    ///
    /// If `openssl` fails.
    pub fn reissue(&self, owner: &str, signer: &str, extensions: &str) -> Result<PathBuf, Error> {
        let dir = self.authority.with_file_name("");
        let openssl = |line: &str| {
            let mut command = isolated(find(OPENSSL)?);
            run(OPENSSL.name, command.current_dir(&dir).args(line.split_whitespace()))
        };
        fs::write(dir.join("extensions"), extensions)?;
        let request = format!("req -new -config openssl.cnf -key {owner}.key -subj /CN=localhost");
        let signed = match signer == owner {
            true => format!("-key {owner}.key"),
            false => format!("-CA {signer}.crt -CAkey {signer}.key"),
        };
        // OpenSSL 3.2 and later write version 1 only with this option, which earlier ones lack.
        let first_version = format!("{request} -x509v1 {signed} -out {owner}.crt");
        if !extensions.is_empty() || openssl(&first_version).is_err() {
            let extended = if extensions.is_empty() { "" } else { "-extfile extensions" };
            openssl(&format!("{request} -out request"))?;
            openssl(&format!("x509 -req -in request {signed} {extended} -out {owner}.crt"))?;
        }
        Ok(dir.join(format!("{owner}.crt")))
    }

    /// Replaces the authority, all certificates and their keys. The server uses the new ones after a
    /// restart.
    ///
    /// # Errors
    ///
    /// If `openssl` fails.
    pub fn replace_certificates(&self) -> Result<(), Error> {
        make_certificates(&self.authority.with_file_name(""))
    }

    /// Returns the server. Except for etcd, the server also accepts connections without TLS, at its
    /// ordinary address and URL.
    #[must_use]
    pub fn server(&self) -> &S {
        &self.server
    }

    /// Returns the server, so that the caller can kill and restart it.
    #[must_use]
    pub fn server_mut(&mut self) -> &mut S {
        &mut self.server
    }
}

/// Creates a certificate authority, and certificates of a server and a client signed by that
/// authority. Writes `authority.crt`, `server.crt`, `client.crt` and their keys into `dir`.
/// `nameless.crt` names no host, like the certificate that MySQL makes for itself.
pub(crate) fn make_certificates(dir: &Path) -> Result<(), Error> {
    fs::write(dir.join("openssl.cnf"), CONFIG)?;
    certificate(dir, "authority", &[])?;
    let signed = ["-CA", "authority.crt", "-CAkey", "authority.key"];
    certificate(dir, "server", &signed)?;
    certificate(dir, "nameless", &signed)?;
    certificate(dir, "client", &signed)?;
    // ZooKeeper reads its key and certificate from one file, whose extension tells it the format.
    let both = [fs::read(dir.join("server.key"))?, fs::read(dir.join("server.crt"))?];
    fs::write(dir.join("server.pem"), both.concat())?;
    fs::copy(dir.join("authority.crt"), dir.join("authority.pem"))?;
    Ok(())
}

/// Creates the directory `to`, by calling `make` or by copying what an earlier call has made.
///
/// Creating the files of an empty database takes seconds. So later calls copy the files from a
/// template. The template is the directory `name` next to the running program.
pub(crate) fn fill(
    to: &Path,
    name: &str,
    make: impl FnOnce(&Path) -> Result<(), Error>,
) -> Result<(), Error> {
    let program = env::current_exe()?;
    let template = program.with_file_name(name);
    if !template.exists() {
        // The first process creates the files, and all others wait for it.
        let turn = File::create(program.with_file_name(format!("{name}.lock")))?;
        turn.lock()?;
        if !template.exists() {
            make(to)?;
            // A process that was killed here may have left an incomplete copy.
            let part = program.with_file_name(format!("{name}.part"));
            if part.exists() {
                fs::remove_dir_all(&part)?;
            }
            copy(to, &part)?;
            return Ok(fs::rename(part, template)?);
        }
    }
    copy(&template, to)
}

const OPENSSL: Program = Program { name: "openssl", package: "openssl" };

/// OpenSSL's settings for the certificates. `subjectAltName` lists the hosts that a client's URL
/// may name.
const CONFIG: &str = "
[req]
distinguished_name = name
[name]
[authority]
basicConstraints = critical,CA:TRUE
keyUsage = critical,keyCertSign
[server]
basicConstraints = critical,CA:FALSE
keyUsage = critical,digitalSignature
extendedKeyUsage = serverAuth
subjectAltName = IP:127.0.0.1,IP:::1,IP:::ffff:127.0.0.1,DNS:localhost
[nameless]
basicConstraints = critical,CA:FALSE
[client]
basicConstraints = critical,CA:FALSE
keyUsage = critical,digitalSignature
extendedKeyUsage = clientAuth
";

fn certificate(dir: &Path, name: &str, signed_by: &[&str]) -> Result<(), Error> {
    let mut command = isolated(find(OPENSSL)?);
    command
        .current_dir(dir)
        .args(["req", "-x509", "-config", "openssl.cnf", "-extensions", name])
        .args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-noenc"])
        .args(["-subj", &format!("/CN={name}"), "-days", "2"])
        .args(["-keyout", &format!("{name}.key"), "-out", &format!("{name}.crt")])
        .args(signed_by);
    run(OPENSSL.name, &mut command)
}

/// Runs `command` to its end. If it fails, the error contains the command's output.
pub(crate) fn run(program: &'static str, command: &mut Command) -> Result<(), Error> {
    let output = command.stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let log = [output.stdout, output.stderr].concat();
    Err(Error::NotReady { program, log: String::from_utf8_lossy(&log).into_owned() })
}

/// Copies a directory with its owners and permissions, because PostgreSQL refuses a data directory
/// whose owner or permissions are wrong.
fn copy(from: &Path, to: &Path) -> Result<(), Error> {
    run("cp", Command::new("cp").args(["-a", "--reflink=auto"]).arg(from).arg(to))
}
