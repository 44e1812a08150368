//! SQLite and PostgreSQL with their default settings, through their own shells: a table of JSON documents.

use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bson::Document;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::wait::wait_for;

/// The line that the shell prints after each answer.
const END: &str = "end-of-answer";

/// PostgreSQL refuses to run as root; it then runs as `nobody`.
const NOBODY: u32 = 65_534;

/// What differs between the two.
struct Dialect {
    name: &'static str,
    json: &'static str,
    /// The text before and after the name of a field, to get its number.
    number: (&'static str, &'static str),
    /// The shell's command to print a line.
    print: &'static str,
    /// What an operator would run after a load.
    tidy: &'static str,
}

const SQLITE: Dialect = Dialect {
    name: "SQLite",
    json: "text",
    number: ("json_extract(doc, '$.", "')"),
    print: ".print",
    tidy: "ANALYZE",
};

const POSTGRES: Dialect = Dialect {
    name: "PostgreSQL",
    json: "jsonb",
    number: ("(doc->'", "')::bigint"),
    print: "\\echo",
    tidy: "VACUUM ANALYZE",
};

/// A running shell.
pub struct Sql {
    dialect: Dialect,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    /// The shell and its server, killed before their directory is removed.
    _processes: Vec<Child>,
    _folder: TempDir,
}

impl Sql {
    /// Starts SQLite with a new file.
    ///
    /// # Errors
    /// If `sqlite3` is not installed.
    pub async fn sqlite() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut shell = Command::new("sqlite3");
        shell.args(["-batch", "-bail", "-init", "/dev/null"]).arg(folder.path().join("db"));
        Self::start(SQLITE, shell, None, folder).await
    }

    /// Starts a PostgreSQL server that listens only on a socket in its own directory.
    ///
    /// # Errors
    /// If it is not installed, or does not start.
    pub async fn postgres() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let is_root = rustix::process::geteuid().is_root();
        if is_root {
            std::os::unix::fs::chown(folder.path(), Some(NOBODY), Some(NOBODY))?;
        }
        std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o700))?;
        let program = |name: &str| {
            let mut command = Command::new(postgres_programs().join(name));
            if is_root {
                command.uid(NOBODY).gid(NOBODY);
            }
            command
                .env_clear()
                .current_dir(folder.path())
                .env("PGHOST", folder.path())
                .env("PGUSER", "bench");
            command.stdout(Stdio::null()).kill_on_drop(true);
            command
        };
        let made =
            program("initdb").args(["-D", "data", "-U", "bench", "-A", "trust", "--locale=C"]).status().await;
        ensure!(made.context("starting PostgreSQL's initdb")?.success(), "initdb failed");
        let mut server = program("postgres");
        server.args(["-D", "data", "-c", "listen_addresses=", "-k"]).arg(folder.path()).stderr(Stdio::null());
        let server = server.spawn()?;
        wait_for("PostgreSQL", Duration::from_secs(30), async || {
            match program("pg_isready").status().await {
                Ok(status) if status.success() => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await?;
        let mut shell = program("psql");
        shell.args(["-XqAt", "-v", "ON_ERROR_STOP=1", "postgres"]);
        Self::start(POSTGRES, shell, Some(server), folder).await
    }

    async fn start(
        dialect: Dialect,
        mut shell: Command,
        server: Option<Child>,
        folder: TempDir,
    ) -> anyhow::Result<Self> {
        let shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn();
        let mut shell = shell.with_context(|| format!("starting the shell of {}", dialect.name))?;
        let (input, output) =
            shell.stdin.take().zip(shell.stdout.take()).context("the shell has no pipes")?;
        let output = BufReader::new(output).lines();
        let processes = server.into_iter().chain([shell]).collect();
        let mut sql = Self { dialect, input, output, _processes: processes, _folder: folder };
        sql.query(&format!("CREATE TABLE docs (id integer PRIMARY KEY, doc {})", sql.dialect.json)).await?;
        Ok(sql)
    }

    /// Its name.
    pub fn name(&self) -> &'static str {
        self.dialect.name
    }

    /// Fills the table `docs` with documents that have numbers as `_id`s and no apostrophes, and builds an index.
    ///
    /// # Errors
    /// The shell ends.
    pub async fn load(
        &mut self,
        documents: impl Iterator<Item = Document>,
        index: &str,
    ) -> anyhow::Result<()> {
        let mut documents = documents.peekable();
        self.query("BEGIN").await?;
        while documents.peek().is_some() {
            let mut insert = "INSERT INTO docs VALUES ".to_owned();
            for document in documents.by_ref().take(1000) {
                write!(insert, "({}, '{}'),", document.get_i64("_id")?, serde_json::to_string(&document)?)?;
            }
            self.send(insert.trim_end_matches(',')).await?;
        }
        self.query("COMMIT").await?;
        self.query(&format!("CREATE INDEX by_fields ON docs ({index})")).await?;
        self.query(self.dialect.tidy).await.map(drop)
    }

    /// The rows of a statement, with `|` between columns. `{field}` stands for the number in that field of the document.
    ///
    /// # Errors
    /// The shell ends, as it does after an error.
    pub async fn query(&mut self, statement: &str) -> anyhow::Result<Vec<String>> {
        let (before, after) = self.dialect.number;
        self.send(&statement.replace('{', before).replace('}', after)).await
    }

    async fn send(&mut self, statement: &str) -> anyhow::Result<Vec<String>> {
        self.input.write_all(format!("{statement};\n{} {END}\n", self.dialect.print).as_bytes()).await?;
        let mut rows = Vec::new();
        loop {
            match self.output.next_line().await? {
                Some(line) if line == END => return Ok(rows),
                Some(line) => rows.push(line),
                None => bail!("the shell of {} has ended", self.dialect.name),
            }
        }
    }
}

/// Debian keeps them outside of the PATH, by version.
fn postgres_programs() -> PathBuf {
    let debian = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let path = std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect::<Vec<_>>();
    let mut folders = path.into_iter().chain(debian.map(|version| version.path().join("bin")));
    let initdb = folders.find_map(|folder| folder.join("initdb").canonicalize().ok());
    initdb.and_then(|initdb| initdb.parent().map(PathBuf::from)).unwrap_or_default()
}
