//! Turns the arguments of `--local` and `--option` into sources. It opens no connection.
//!
//! INVARIANT: a database's URL is in no source and no message: sources have a reference, which only this process can
//! resolve. An argument that may be a mistyped URL is not repeated either.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use anyhow::{Context, bail, ensure};
use greylag_actors::ports::edge::{Options, Secrets};
use greylag_connectors::NodeSecrets;
use greylag_protocol::{
    SourceName,
    state::{SourceSpec, VIEWS_SCHEMA},
};
use parking_lot::Mutex;

const SQLITE_MAGIC: &[u8; 16] = b"SQLite format 3\0";
const WILDCARDS: [char; 3] = ['*', '?', '['];
/// Leaves room for a prefix and a number.
const NAME_CHARS_MAX: usize = 50;

/// What an option of an object store gets from its variable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Filling {
    Value,
    VariableReference,
    FileReference,
}

/// An option and its variables, of which the first that is set counts.
type StoreOption = (&'static str, Filling, &'static [&'static str]);

const S3: &[StoreOption] = &[
    ("endpoint", Filling::Value, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
    ("region", Filling::Value, &["AWS_REGION", "AWS_DEFAULT_REGION"]),
    ("access_key_id", Filling::VariableReference, &["AWS_ACCESS_KEY_ID"]),
    ("secret_access_key", Filling::VariableReference, &["AWS_SECRET_ACCESS_KEY"]),
    ("session_token", Filling::VariableReference, &["AWS_SESSION_TOKEN"]),
];
const GCS: &[StoreOption] = &[("service_account_key", Filling::FileReference, &["GOOGLE_APPLICATION_CREDENTIALS"])];
const AZURE: &[StoreOption] = &[
    ("account", Filling::Value, &["AZURE_STORAGE_ACCOUNT"]),
    ("account_key", Filling::VariableReference, &["AZURE_STORAGE_KEY"]),
    ("sas_token", Filling::VariableReference, &["AZURE_STORAGE_SAS_TOKEN"]),
];

#[derive(Default)]
pub struct LocalSources {
    pub specs: Vec<SourceSpec>,
    /// Databases' URLs by their references.
    urls: Mutex<BTreeMap<String, String>>,
}

impl Secrets for LocalSources {
    fn resolve(&self, reference: &str) -> greylag_protocol::Result<String> {
        let url = self.urls.lock().get(reference).cloned();
        url.map_or_else(|| NodeSecrets.resolve(reference), Ok)
    }
}

/// One source for each argument. Relative paths begin at `folder`.
pub fn plan_sources(
    arguments: &[String],
    options: &[String],
    folder: &Path,
    variables: &BTreeMap<String, String>,
) -> anyhow::Result<LocalSources> {
    let (mut sources, mut stores) = (LocalSources::default(), Vec::new());
    for (at, argument) in arguments.iter().enumerate().filter(|(at, argument)| !arguments[..*at].contains(argument)) {
        let label = quote_unless_secret(argument).unwrap_or_else(|| format!("argument {} of --local", at + 1));
        let taken: Vec<SourceName> = sources.specs.iter().map(|spec| spec.name.clone()).collect();
        let (spec, store) = sources.read_argument(argument, folder, &taken).context(label)?;
        sources.specs.push(spec);
        stores.push(store);
    }
    sources.apply_options(options)?;
    for (spec, store) in sources.specs.iter_mut().zip(stores) {
        complete_source(spec, store, folder, variables);
    }
    Ok(sources)
}

fn quote_unless_secret(argument: &str) -> Option<String> {
    (!argument.contains(['@', '=']) && !argument.contains("://")).then(|| format!("`{argument}`"))
}

fn complete_source(spec: &mut SourceSpec, store: &[StoreOption], folder: &Path, variables: &BTreeMap<String, String>) {
    fill_store_options(&mut spec.options, store, folder, variables);
    if spec.kind == "files" && spec.options.contains_key("catalog") {
        "iceberg".clone_into(&mut spec.kind);
    }
}

fn choose_name(named: &str, kind: &str, taken: &[SourceName]) -> greylag_protocol::Result<SourceName> {
    let stem = named.split('.').find(|part| !part.is_empty()).unwrap_or(kind).chars().take(NAME_CHARS_MAX);
    let mut stem: String = stem.map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' }).collect();
    // It begins with a digit, or is reserved.
    if SourceName::new(&stem).is_err() || [VIEWS_SCHEMA, "pg_catalog"].contains(&stem.as_str()) {
        stem.insert(0, '_');
    }
    let (mut name, mut number) = (stem.clone(), 1);
    while taken.iter().any(|other| other.as_str() == name) {
        number += 1;
        name = format!("{stem}_{number}");
    }
    SourceName::new(name)
}

impl LocalSources {
    /// A source for a node that runs already.
    pub(super) fn plan_source(
        &self,
        place: &str,
        options: &[(&str, &str)],
        taken: &[SourceName],
        folder: &Path,
        variables: &BTreeMap<String, String>,
    ) -> anyhow::Result<SourceSpec> {
        let label = quote_unless_secret(place).unwrap_or_else(|| "the path or URL".to_owned());
        let (mut spec, store) = self.read_argument(place, folder, taken).context(label)?;
        spec.options.extend(options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        complete_source(&mut spec, store, folder, variables);
        Ok(spec)
    }

    /// Also returns the options that variables may fill.
    fn read_argument(
        &self,
        argument: &str,
        folder: &Path,
        taken: &[SourceName],
    ) -> anyhow::Result<(SourceSpec, &'static [StoreOption])> {
        let declare = |named: &str, kind: &str, option: &str, value: &str, store: &'static [StoreOption]| {
            let (name, options) = (choose_name(named, kind, taken)?, [(option.to_owned(), value.to_owned())].into());
            anyhow::Ok((
                SourceSpec { name, kind: kind.to_owned(), options, labels: BTreeMap::new(), replicas: 1 },
                store,
            ))
        };
        // Named after its kind: in a URL with unescaped characters, any part may be the password.
        let declare_database = |kind| declare(kind, kind, "url", &self.hide_url(argument), &[]);
        let Some((scheme, rest)) = argument.split_once("://") else {
            ensure!(!argument.is_empty(), "the path is empty");
            let path: PathBuf = folder.join(argument).components().collect();
            let (kind, named) = classify_path(&path)?;
            let text = path.to_str().context("the path is not UTF-8")?;
            let named = named.file_name().unwrap_or_default().to_string_lossy();
            let (mut spec, store) = declare(&named, kind, "path", text, &[])?;
            spec.options.extend(name_parted_file(&path).map(|table| ("table".to_owned(), table)));
            return Ok((spec, store));
        };
        let store = match scheme {
            "s3" => S3,
            "gs" => GCS,
            "az" | "abfss" => AZURE,
            "postgres" | "postgresql" => return declare_database("postgres"),
            "mysql" | "mariadb" => return declare_database("mysql"),
            _ => bail!("a URL must begin with postgres://, mysql://, s3://, gs://, az:// or abfss://"),
        };
        let bucket = rest.split('/').next().unwrap_or_default();
        let has_credentials = bucket.contains(':') || rest.contains("?sig=") || rest.contains("&sig=");
        ensure!(!has_credentials, "credentials and endpoints belong in variables or options, not in the URL");
        declare(bucket.split('@').next().unwrap_or_default(), "files", "path", argument, store)
    }

    /// Returns the reference that stands for the URL.
    fn hide_url(&self, url: &str) -> String {
        let mut urls = self.urls.lock();
        let known = urls.iter().find(|(_, known)| *known == url).map(|(reference, _)| reference.clone());
        let reference = known.unwrap_or_else(|| format!("env:GREYLAG_LOCAL_URL_{}", urls.len() + 1));
        urls.insert(reference.clone(), url.to_owned());
        reference
    }

    /// `KEY=VALUE` is for all sources. `SOURCE.KEY=VALUE` is for one, and wins.
    fn apply_options(&mut self, options: &[String]) -> anyhow::Result<()> {
        let pairs = options.iter().map(|option| option.split_once('=').context("--option takes [SOURCE.]KEY=VALUE"));
        let mut pairs = pairs.collect::<anyhow::Result<Vec<_>>>()?;
        pairs.sort_by_key(|(key, _)| key.contains('.'));
        for (key, value) in pairs {
            let (source, key) = key.split_once('.').map_or((None, key), |(source, key)| (Some(source), key));
            let names: Vec<&str> = self.specs.iter().map(|spec| spec.name.as_str()).collect();
            if let Some(unknown) = source.filter(|source| !names.contains(source)) {
                bail!("--option names the source `{unknown}`, but the sources are `{}`", names.join("`, `"));
            }
            for spec in self.specs.iter_mut().filter(|spec| source.is_none_or(|name| name == spec.name.as_str())) {
                spec.options.insert(key.to_owned(), value.to_owned());
            }
        }
        Ok(())
    }
}

/// The kind of source, and the file or folder that it is named after.
fn classify_path(path: &Path) -> anyhow::Result<(&'static str, PathBuf)> {
    match fs::metadata(path) {
        Ok(facts) if facts.is_dir() => Ok(("files", path.to_owned())),
        Ok(facts) if facts.is_file() => Ok((if is_sqlite(path)? { "sqlite" } else { "files" }, path.to_owned())),
        Ok(_) => bail!("pipes and devices cannot be read: save the data to a file"),
        Err(error) => {
            let is_fixed = |part: &std::path::Component<'_>| !part.as_os_str().to_string_lossy().contains(WILDCARDS);
            let root: PathBuf = path.components().take_while(is_fixed).collect();
            if root.is_dir() { Ok(("files", root)) } else { Err(error.into()) }
        }
    }
}

/// Returns the name of the one table in a folder that stands for a file, such as the `out.parquet` that Spark or Dask
/// writes.
fn name_parted_file(folder: &Path) -> Option<String> {
    let names: Vec<String> =
        folder.read_dir().ok()?.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    let is_part = |name: &String| name.starts_with("part-") || name.starts_with("part.");
    let has_only_parts =
        names.iter().any(is_part) && names.iter().all(|name| is_part(name) || name.starts_with(['.', '_']));
    if !has_only_parts || folder.extension().is_none() || folder.join("_delta_log").exists() {
        return None;
    }
    Some(folder.file_stem()?.to_str()?.to_owned())
}

fn is_sqlite(path: &Path) -> io::Result<bool> {
    let mut head = Vec::new();
    File::open(path)?.take(SQLITE_MAGIC.len() as u64).read_to_end(&mut head)?;
    Ok(head == SQLITE_MAGIC)
}

fn fill_store_options(
    options: &mut Options,
    store: &[StoreOption],
    folder: &Path,
    variables: &BTreeMap<String, String>,
) {
    // Credentials only work together: a session token of the environment would spoil a key that the user gave.
    let has_credentials =
        store.iter().any(|(key, filling, _)| *filling != Filling::Value && options.contains_key(*key));
    for (key, filling, names) in store {
        let mut set = names.iter().filter_map(|name| variables.get_key_value(*name));
        let Some((name, value)) = set.find(|(_, value)| !value.is_empty()) else { continue };
        let value = match filling {
            Filling::Value => value.clone(),
            _ if has_credentials => continue,
            Filling::VariableReference => format!("env:{name}"),
            Filling::FileReference => format!("file:{}", folder.join(value).display()),
        };
        options.entry((*key).to_owned()).or_insert(value);
    }
}
