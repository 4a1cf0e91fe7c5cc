//! Starts an OpenLDAP server with the data of `site.ldif`, on free ports and in a temporary
//! directory. It is killed on drop.

use std::fmt::Write as _;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::ca::{ServerCert, TestCa};

/// The password of `cn=reader,o=site`, the service account.
pub(crate) const READER_PASSWORD: &str = "reads, no more";
/// Expiry year of valid certificates.
pub(crate) const FAR_YEAR: i32 = 2_090;
/// How long a server may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How often the start is retried if another process took the port.
const STARTS_MAX: usize = 5;
/// slapd writes it once it has bound its ports. Until then, they may be another process's.
const PID_FILE: &str = "slapd.pid";

const SITE: &str = include_str!("site.ldif");
const CONFIG: &str = r#"
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
sizelimit 2000
# A common misconfiguration: binds with an empty password succeed as anonymous.
allow bind_anon_cred bind_anon_dn
"#;
const DATABASE: &str = r#"
database mdb
maxsize 16777216
suffix "o=site"
directory DIR/db
access to attrs=userPassword by anonymous auth by * none
access to dn.subtree="ou=open,o=site" by * read
access to * by dn.exact="cn=reader,o=site" read by anonymous auth by * none
"#;

/// A running server.
pub(crate) struct Slapd {
    child: Child,
    dir: tempfile::TempDir,
    /// The port for plain LDAP and StartTLS.
    pub(crate) port: u16,
    /// The port for `ldaps://`.
    pub(crate) tls_port: u16,
}

impl Slapd {
    /// Starts a server with a certificate for `localhost` and 127.0.0.1; also returns the CA's PEM.
    pub(crate) fn trusted() -> (Slapd, String) {
        let test_ca = TestCa::new("site");
        let server_cert = test_ca.issue(&["localhost", "127.0.0.1"], FAR_YEAR);
        (
            Slapd::start(Some((&test_ca.pem, &server_cert))),
            test_ca.pem,
        )
    }

    /// Starts a server with this CA and certificate, or without TLS.
    pub(crate) fn start(tls: Option<(&str, &ServerCert)>) -> Slapd {
        Slapd::with(tls, "")
    }

    /// Like [`Slapd::start`], with additional configuration lines.
    pub(crate) fn with(tls: Option<(&str, &ServerCert)>, more: &str) -> Slapd {
        for _ in 0..STARTS_MAX {
            if let Some(slapd) = Slapd::try_start(tls, more) {
                return slapd;
            }
        }
        panic!("slapd did not start; its output is above");
    }

    fn try_start(tls: Option<(&str, &ServerCert)>, more: &str) -> Option<Slapd> {
        let dir = tempfile::tempdir().unwrap();
        let config = configure(dir.path(), tls, more);
        fill(dir.path(), &config);
        let [port, tls_port] = free_ports();
        let mut urls = format!("ldap://127.0.0.1:{port}/");
        if tls.is_some() {
            write!(urls, " ldaps://127.0.0.1:{tls_port}/").unwrap();
        }
        let mut command = program("slapd");
        command
            .arg("-f")
            .arg(&config)
            .args(["-h", &urls, "-d", "0"]);
        let child = command.spawn().unwrap();
        let mut slapd = Slapd {
            child,
            dir,
            port,
            tls_port,
        };
        let ports = if tls.is_some() {
            vec![port, tls_port]
        } else {
            vec![port]
        };
        slapd.wait_ready(&ports).then_some(slapd)
    }

    /// Waits until all ports accept connections; `false` if the server exited.
    fn wait_ready(&mut self, ports: &[u16]) -> bool {
        let started = Instant::now();
        while started.elapsed() < START_TIMEOUT {
            if self.child.try_wait().unwrap().is_some() {
                return false;
            }
            let accepts = |port: &u16| TcpStream::connect(("127.0.0.1", *port)).is_ok();
            if self.dir.path().join(PID_FILE).exists() && ports.iter().all(accepts) {
                return true;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        panic!("slapd does not listen on {ports:?}");
    }

    /// Provider settings with the service account and implicit TLS.
    pub(crate) fn settings(&self, ca_pem: &str) -> String {
        let servers = format!("\"ldaps://localhost:{}\"", self.tls_port);
        settings(&servers, ca_pem) + "bind_dn = \"cn=reader,o=site\"\n"
    }
}

impl Drop for Slapd {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Provider settings for these servers, without a service account.
pub(crate) fn settings(servers: &str, ca_pem: &str) -> String {
    format!(
        "kind = \"ldap\"\nservers = [{servers}]\nca_pem = \"\"\"\n{ca_pem}\"\"\"\n\
         base = \"ou=people,o=site\"\ncache_ttl_ms = 0\nfilter = \"(uid={{login}})\"\n"
    )
}

fn program(name: &str) -> Command {
    let path = format!("/usr/sbin/{name}");
    assert!(
        Path::new(&path).exists(),
        "no {path}: run packaging/setup.sh"
    );
    Command::new(path)
}

fn configure(dir: &Path, tls: Option<(&str, &ServerCert)>, more: &str) -> PathBuf {
    let path = |name: &str| dir.join(name).display().to_string();
    std::fs::create_dir(path("db")).unwrap();
    let mut text = CONFIG.to_owned();
    if let Some((test_ca, server_cert)) = tls {
        for (word, name, pem) in [
            ("TLSCACertificateFile", "ca.pem", test_ca),
            ("TLSCertificateFile", "cert.pem", &server_cert.certificate),
            ("TLSCertificateKeyFile", "key.pem", &server_cert.key),
        ] {
            std::fs::write(path(name), pem).unwrap();
            writeln!(text, "{word} {}", path(name)).unwrap();
        }
    }
    writeln!(text, "pidfile {}", path(PID_FILE)).unwrap();
    text += more;
    text += &DATABASE.replace("DIR", &dir.display().to_string());
    std::fs::write(path("slapd.conf"), text).unwrap();
    dir.join("slapd.conf")
}

/// Loads `site.ldif` into the database.
fn fill(dir: &Path, config: &Path) {
    let ldif = dir.join("site.ldif");
    std::fs::write(&ldif, SITE.replace("READER_PASSWORD", READER_PASSWORD)).unwrap();
    let mut command = program("slapadd");
    command.arg("-q").arg("-f").arg(config).arg("-l").arg(&ldif);
    let output = command.stdin(Stdio::null()).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "slapadd: {stderr}");
}

/// Returns different ports that are free now. Another process may take one before slapd does.
fn free_ports() -> [u16; 2] {
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    listeners.map(|listener| listener.local_addr().unwrap().port())
}
