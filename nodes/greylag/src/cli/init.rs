//! `greylag init`: writes a node's configuration from a preset. It starts nothing, and opens no connection.
//!
//! INVARIANT: what it writes has been loaded as a node would load it, and appears whole or not at all.

use std::{
    fs::{self, Permissions},
    io::Write,
    net::{Ipv6Addr, SocketAddr},
    os::unix::fs::{MetadataExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, bail, ensure};
use clap::{Args, ValueEnum};
use greylag_cluster::identity::{DirectoryStage, token};
use greylag_config::{NodeConfig, flatten, parse_value};
use greylag_server::connect::quoted;
use tempfile::NamedTempFile;
use toml::{Table, Value};

use super::{
    principal::pair,
    terminal::{print_line, print_message},
};

const REFERENCE: &str = include_str!("../../../../config/greylag.toml");
/// The presets' paths are those of a service with its configuration here.
const SYSTEM_DIR: &str = "/etc/greylag";
const MESH_PORT: u16 = 7400;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Preset {
    /// A mesh of one, for clients on this machine
    Single,
    /// One of the machines that found a mesh together
    Rack,
    /// A node beside a database, which only connects out
    Edge,
}

#[derive(Debug, Args)]
pub struct InitArgs {
    #[arg(value_enum, default_value = "single")]
    preset: Preset,
    /// Folder for greylag.toml, join.token and greylag-data. With /etc/greylag, the data goes to /var/lib/greylag
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Name of the node [default: `node`, `edge`, or in a rack its host]
    #[arg(long)]
    name: Option<String>,
    /// For a rack, all its machines; for an edge, nodes of the mesh. Separated by commas
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',', value_parser = parse_address, required_if_eq_any = [("preset", "rack"), ("preset", "edge")])]
    seeds: Vec<(String, u16)>,
    /// For a rack: this machine, as the others reach it
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_address, required_if_eq("preset", "rack"))]
    advertise: Option<(String, u16)>,
    /// File with the join token, or `-` for standard input. The first machine of a rack needs none
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Set any configuration key: `--set labels.site=a`; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// Replace an existing greylag.toml
    #[arg(long)]
    force: bool,
    /// Only print every key with its default and its meaning
    #[arg(long, exclusive = true)]
    reference: bool,
}

fn parse_address(text: &str) -> Result<(String, u16), String> {
    let (host, port) = match text.trim().rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok().filter(|port| *port != 0)),
        _ => (text.trim(), Some(MESH_PORT)),
    };
    let is_host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)),
    };
    let port = port.filter(|_| is_host).ok_or("expected HOST or HOST:PORT, with an IPv6 address in brackets")?;
    Ok((host.to_owned(), port))
}

pub fn run(args: &InitArgs) -> anyhow::Result<ExitCode> {
    if args.reference {
        print!("{REFERENCE}");
        return Ok(ExitCode::SUCCESS);
    }
    let joins = !args.seeds.is_empty() || args.token_file.is_some();
    ensure!(args.preset != Preset::Single || !joins, "--seeds and --token-file are for `rack` and `edge`");
    ensure!(args.preset == Preset::Rack || args.advertise.is_none(), "--advertise is for `rack`");
    let dir = std::path::absolute(&args.dir)?;
    let (file, token_file) = (dir.join("greylag.toml"), dir.join("join.token"));
    ensure!(args.force || !file.exists(), "`{}` exists; --force replaces it", file.display());
    let table = fill_preset(args, &dir, &token_file)?;
    let config = greylag_config::load(None, [], &flatten("", &table))?.config;
    if let Some(token) = choose_token(args, &token_file)? {
        write_file(&token_file, &format!("{token}\n"), Some(&config))?;
        if args.token_file.is_none() {
            print_line!("this token founds the mesh: copy it to the other machines, for their --token-file");
        }
    }
    write_file(&file, &format!("# `greylag init --reference` explains every key.\n{table}"), None)?;
    if joins && matches!(DirectoryStage::of(&config.data_dir), DirectoryStage::Member) {
        print_message!(
            "greylag: warning: `{}` belongs to a mesh already, and the node will stay in it",
            config.data_dir.display()
        );
    }
    if dir == Path::new(SYSTEM_DIR) {
        print_line!("to start the service: systemctl enable --now greylag");
    } else {
        print_line!("to start the node: greylag node --config {}", quoted(&file.to_string_lossy()));
    }
    Ok(ExitCode::SUCCESS)
}

fn fill_preset(args: &InitArgs, dir: &Path, token_file: &Path) -> anyhow::Result<Table> {
    ensure!(dir.to_str().is_some(), "`{}` is not UTF-8", dir.display());
    let single = include_str!("../../../../config/presets/single.toml");
    let (texts, name) = match (args.preset, &args.advertise) {
        (Preset::Edge, _) => (vec![include_str!("../../../../config/presets/edge.toml")], "edge".to_owned()),
        (_, Some(address)) => {
            (vec![single, include_str!("../../../../config/presets/rack.toml")], name_machine(address, &args.seeds))
        }
        (_, None) => (vec![single], "node".to_owned()),
    };
    let mut table = Table::new();
    for text in texts {
        table.extend(text.parse::<Table>()?);
    }
    // Those of the presets are examples.
    table.remove("labels");
    let mut set = |key: &str, value: Value| set_key(&mut table, key, value);
    set("name", args.name.clone().unwrap_or(name).into());
    if dir != Path::new(SYSTEM_DIR) {
        set("data_dir", dir.join(NodeConfig::default().data_dir).display().to_string().into());
    }
    if args.preset != Preset::Single {
        let mut seeds: Vec<String> = args.seeds.iter().map(|(host, port)| format!("{host}:{port}")).collect();
        seeds.sort();
        seeds.dedup();
        let uses_v6 = seeds.iter().any(|seed| seed.starts_with('['));
        let any = if uses_v6 { Ipv6Addr::UNSPECIFIED.into() } else { [0, 0, 0, 0].into() };
        let port = args.advertise.as_ref().map_or(MESH_PORT, |(_, port)| *port);
        set("listen", SocketAddr::new(any, port).to_string().into());
        if let Some((host, _)) = &args.advertise {
            set("advertise", format!("{host}:{port}").into());
            set("expect", i64::try_from(seeds.len())?.into());
        }
        set("seeds", seeds.into());
        set("join_token", format!("file:{}", token_file.display()).into());
    }
    args.set.iter().for_each(|(key, value)| set(key, parse_value(key, value)));
    Ok(table)
}

/// The host, and the port too if nodes share the host.
fn name_machine((host, port): &(String, u16), seeds: &[(String, u16)]) -> String {
    let is_shared = seeds.iter().any(|seed| seed.0 == *host && seed.1 != *port);
    if is_shared { format!("{host}:{port}") } else { host.clone() }
}

fn set_key(table: &mut Table, key: &str, value: Value) {
    let Some((section, rest)) = key.split_once('.') else {
        table.insert(key.to_owned(), value);
        return;
    };
    let mut inner = match table.remove(section) {
        Some(Value::Table(inner)) => inner,
        // A gateway's address alone is short for its section.
        address => address.map(|address| ("listen".to_owned(), address)).into_iter().collect(),
    };
    set_key(&mut inner, rest, value);
    table.insert(section.to_owned(), inner.into());
}

/// The token to write. `None` if the node needs none, or keeps the one that it has.
fn choose_token(args: &InitArgs, token_file: &Path) -> anyhow::Result<Option<String>> {
    let text = match (&args.token_file, args.preset) {
        (Some(file), _) if file.as_os_str() == "-" => std::io::read_to_string(std::io::stdin())?,
        (Some(file), _) => fs::read_to_string(file).with_context(|| format!("`{}`", file.display()))?,
        (None, _) if token_file.exists() => return Ok(None),
        (None, Preset::Single) => return Ok(None),
        (None, Preset::Rack) => token::format(&token::mint_unpinned()?),
        (None, Preset::Edge) => {
            bail!("an edge needs --token-file, with the output of `greylag token create --role edge:SOURCE`")
        }
    };
    Ok(Some(token::format(&token::parse(text.trim_start_matches('\u{feff}').trim())?)))
}

/// A secret is readable only by the user of the node that it is `secret_of`.
fn write_file(path: &Path, text: &str, secret_of: Option<&NodeConfig>) -> anyhow::Result<()> {
    let write = || {
        let dir = path.parent().unwrap_or(path);
        fs::create_dir_all(dir)?;
        let mut file = NamedTempFile::new_in(dir)?;
        file.as_file_mut().write_all(text.as_bytes())?;
        match secret_of.map(|config| fs::metadata(&config.data_dir)) {
            None => file.as_file().set_permissions(Permissions::from_mode(0o644))?,
            Some(Ok(data)) if nix::unistd::geteuid().is_root() => fchown(&file, Some(data.uid()), Some(data.gid()))?,
            Some(_) => {}
        }
        file.as_file().sync_all()?;
        file.persist(path).map_err(std::io::Error::from)
    };
    write().with_context(|| format!("`{}` cannot be written", path.display()))?;
    print_line!("wrote {}", path.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::parse_address;

    #[test]
    fn addresses_have_a_host_and_may_have_a_port() {
        for host in ["a", "rack-a1.example", "127.0.0.1", "[::1]"] {
            assert_eq!(parse_address(host), Ok((host.to_owned(), 7400)));
            assert_eq!(parse_address(&format!(" {host}:65535")), Ok((host.to_owned(), 65535)));
            for end in [":", ":0", ":65536", ":x", ":1:2", "/", "\"", " b"] {
                assert!(parse_address(&format!("{host}{end}")).is_err(), "{host}{end}");
            }
        }
        for text in ["", ":7400", "::1", "[a]", "udp://a:7400"] {
            assert!(parse_address(text).is_err(), "{text}");
        }
    }
}
