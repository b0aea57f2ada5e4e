//! A PostgreSQL of a test's own, with certificates as plain `openssl` commands make them.

use std::{
    net::TcpListener,
    os::unix::{fs::MetadataExt, process::CommandExt},
    process::{Command, Output},
};

use tempfile::TempDir;

use super::{
    admin,
    database::{ask, read_variable},
};

/// `ca`, `other` and `own` are self-signed. `ca` has signed the rest; `named` has an alternative name.
const CREATE: &str = r#"
key='-nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256'
for pair in ca:root other:root own:localhost; do
    openssl req -x509 $key -subj "/CN=${pair#*:}" -keyout "${pair%:*}.key" -out "${pair%:*}.crt"
done
issue() {
    openssl req $key -subj "/CN=$2" -keyout "$1.key" | openssl x509 -req -CA ca.crt -CAkey ca.key -CAcreateserial -out "$1.crt" $3
}
echo subjectAltName=DNS:localhost >names
issue plain localhost; issue named 127.0.0.1 '-extfile names'; issue client by_cert
printf '%s\n' '# comment' '*:*:*:other:wrong' '*:*:postgres:postgres:secret' >passfile
chmod 600 *.key passfile
"$BIN/initdb" -D data -U postgres --no-sync --locale=C -E UTF8
printf '%s\n' 'local all all trust' 'hostssl all by_cert all cert' 'hostnossl all by_md5 all md5' \
    'hostssl all by_text all password' 'host all postgres all scram-sha-256' >data/pg_hba.conf
echo "SET password_encryption = 'scram-sha-256'; ALTER ROLE postgres PASSWORD 'secret'; CREATE USER by_cert; \
    SET password_encryption = md5; CREATE USER by_md5 PASSWORD 'secret'; CREATE USER by_text PASSWORD 'secret'" |
    "$BIN/postgres" --single -F -D data postgres
"#;
const STOP: &str = r#"[ ! -f data/postmaster.pid ] || "$BIN/pg_ctl" -D data -m fast stop"#;

pub(super) struct Server {
    pub folder: TempDir,
    pub port: u16,
    programs: String,
    /// User and group of the shared server: PostgreSQL does not run as root.
    owner: (u32, u32),
}

impl Server {
    /// Uses the programs of the shared server. Does not start yet.
    pub(super) async fn create() -> Self {
        let shared = admin(&read_variable("GREYLAG_TEST_POSTGRES_ADMIN_URL")).await;
        let programs = ask(&shared, "SELECT setting FROM pg_config WHERE name = 'BINDIR'").await;
        let data = std::fs::metadata(ask(&shared, "SHOW data_directory").await).unwrap();
        let folder = tempfile::tempdir_in("/tmp").unwrap();
        std::os::unix::fs::chown(&folder, Some(data.uid()), Some(data.gid())).unwrap();
        let server = Self { folder, port: 0, programs, owner: (data.uid(), data.gid()) };
        let output = server.run_script(CREATE);
        assert!(output.status.success(), "{output:?}");
        server
    }

    /// Starts, or starts again, with this certificate.
    pub(super) fn start(&mut self, certificate: &str) {
        // Another process may take the port first.
        let has_started = (0..3).any(|_| {
            self.port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            let script = format!(
                "{STOP}; \"$BIN/pg_ctl\" -D data -l log start -o \"-F -h 127.0.0.1 -p {} -k $PWD -c ssl=on \
                 -c ssl_ca_file=../ca.crt -c ssl_cert_file=../{certificate}.crt -c ssl_key_file=../{certificate}.key\"",
                self.port
            );
            self.run_script(&script).status.success()
        });
        assert!(has_started, "{:?}", self.run_script("cat log"));
    }

    pub(super) fn run_script(&self, script: &str) -> Output {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).env("BIN", &self.programs).current_dir(&self.folder);
        shell.uid(self.owner.0).gid(self.owner.1).output().unwrap()
    }

    /// A URL in whose parameters `~` stands for the server's folder.
    pub(super) fn url(&self, parameters: &str) -> String {
        let parameters = parameters.replace('~', self.folder.path().to_str().unwrap());
        format!("postgres://postgres:secret@127.0.0.1:{}/postgres?{parameters}", self.port)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.run_script(STOP);
    }
}
