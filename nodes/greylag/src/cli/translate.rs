//! `greylag translate`: reports how the statements of a workload are translated. It needs no server, so it cannot tell
//! whether their tables and columns exist.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use greylag_dialects::split_place;
use greylag_gateways::script::split_all;
use greylag_protocol::{
    Result,
    dialect::{StatementDialect, Translation},
    sql::{AdminCommand, Command, Handler},
    state::Resource,
};
use serde_json::json;

use super::terminal::{TextTable, print_line};

const FILE_BYTES_MAX: u64 = 256 << 20;

#[derive(Debug, Args)]
pub struct TranslateArgs {
    #[command(flatten)]
    workload: Workload,
    /// Also print the translations
    #[arg(long)]
    sql: bool,
    /// Fail for approximate statements too, not only for refused ones
    #[arg(long)]
    exact: bool,
}

/// Statements in files, and how to report on them.
#[derive(Debug, Args)]
pub struct Workload {
    /// Files with statements that end with `;`, or `-` for standard input
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// snowflake, prql or postgresql [default: prql for files named *.prql, else snowflake]
    #[arg(long)]
    dialect: Option<StatementDialect>,
    #[arg(long, value_enum, default_value = "text")]
    pub format: Report,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Report {
    Text,
    /// A line for each statement, and one with the summary
    Json,
}

pub struct Statement {
    pub file: String,
    /// Of its first word.
    pub line: u64,
    pub dialect: StatementDialect,
    pub text: String,
}

impl Workload {
    pub fn read_statements(&self) -> anyhow::Result<Vec<Statement>> {
        let mut statements = Vec::new();
        for path in &self.files {
            let script = read_file(path).with_context(|| format!("`{}` cannot be read", path.display()))?;
            let script = script.trim_start_matches('\u{feff}');
            let is_prql = path.extension().is_some_and(|ending| ending == "prql");
            let dialect =
                self.dialect.unwrap_or(if is_prql { StatementDialect::Prql } else { StatementDialect::Snowflake });
            let (mut line, mut counted) = (1, 0);
            for text in split_all(dialect, script) {
                let begin = text.as_ptr().addr() - script.as_ptr().addr();
                line += script[counted..begin].matches('\n').count() as u64;
                counted = begin;
                statements.push(Statement { file: path.display().to_string(), line, dialect, text: text.to_owned() });
            }
        }
        ensure!(!statements.is_empty(), "the files have no statements");
        Ok(statements)
    }
}

fn read_file(path: &Path) -> anyhow::Result<String> {
    let file: Box<dyn Read> =
        if path == Path::new("-") { Box::new(std::io::stdin()) } else { Box::new(File::open(path)?) };
    let mut text = String::new();
    let bytes = file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text)?;
    ensure!(bytes as u64 <= FILE_BYTES_MAX, "it has more than {FILE_BYTES_MAX} bytes");
    Ok(text)
}

impl Statement {
    /// Of `CREATE VIEW`, only the query is translated. Also returns the line on which that begins.
    fn translate(&self) -> (u64, Result<Translation>) {
        let view = match Command::parse(&self.text, Handler::Coordinator) {
            Ok(Some(Command::Admin(
                AdminCommand::Create { resource: Resource::View(view), .. }
                | AdminCommand::CreateIfMissing(Resource::View(view)),
            ))) => Some(view.sql),
            _ => None,
        };
        let query = view.as_deref().unwrap_or(&self.text);
        let before = &self.text[..self.text.find(query).unwrap_or(0)];
        let translated = greylag_dialects::translate(self.dialect, query);
        let whole = translated.map(|own| Translation { sql: format!("{before}{}", own.sql), ..own });
        (self.line + before.matches('\n').count() as u64, whole)
    }
}

#[derive(Default)]
struct Summary {
    /// Statements by their confidence.
    statements: BTreeMap<&'static str, u64>,
    /// Statements by confidence and construct.
    constructs: BTreeMap<(&'static str, String), u64>,
}

pub fn run(args: &TranslateArgs) -> anyhow::Result<ExitCode> {
    let mut summary = Summary::default();
    for statement in args.workload.read_statements()? {
        let (first_line, translated) = statement.translate();
        let (confidence, line, reasons) = match &translated {
            Ok(translation) => {
                let reasons =
                    translation.approximations.iter().map(|it| format!("{}: {}", it.construct, it.difference));
                (translation.name_confidence(), statement.line, reasons.collect())
            }
            Err(error) => {
                let (message, line) = split_place(&error.message);
                let line = line.map_or(statement.line, |line| first_line + line - 1);
                ("refused", line, vec![format!("{}: {message}", error.code)])
            }
        };
        *summary.statements.entry(confidence).or_default() += 1;
        reasons.iter().for_each(|reason| *summary.constructs.entry((confidence, reason.clone())).or_default() += 1);
        let (file, sql) = (&statement.file, translated.ok().filter(|_| args.sql).map(|translation| translation.sql));
        if args.workload.format == Report::Json {
            print_line!(
                "{}",
                json!({"file": file, "line": line, "confidence": confidence, "reasons": reasons, "sql": sql})
            );
            continue;
        }
        print_line!("{file}:{line}: {}", [vec![confidence.to_owned()], reasons].concat().join("; "));
        sql.iter().for_each(|sql| print_line!("  {sql};"));
    }
    summary.print(args.workload.format);
    let has_failed = summary.count("refused") > 0 || args.exact && summary.count("approximate") > 0;
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

impl Summary {
    fn count(&self, confidence: &str) -> u64 {
        self.statements.get(confidence).copied().unwrap_or(0)
    }

    fn print(&self, format: Report) {
        let mut constructs: Vec<_> = self.constructs.iter().collect();
        constructs.sort_by_key(|((confidence, _), count)| std::cmp::Reverse((*confidence, **count)));
        let [exact, approximate, refused] =
            ["exact", "approximate", "refused"].map(|confidence| self.count(confidence));
        if format == Report::Json {
            let rows = constructs.iter().map(|((confidence, reason), count)| {
                json!({"confidence": confidence, "reason": reason, "statements": count})
            });
            let rows: Vec<_> = rows.collect();
            let summary = json!({"exact": exact, "approximate": approximate, "refused": refused, "constructs": rows});
            return print_line!("{}", json!({ "summary": summary }));
        }
        if !constructs.is_empty() {
            let mut table = TextTable::new(["statements", "confidence", "construct"]);
            for ((confidence, reason), count) in constructs {
                table.add_row([count.to_string().as_str(), confidence, reason]);
            }
            print_line!("{table}");
        }
        print_line!("{exact} exact, {approximate} approximate, {refused} refused");
    }
}
