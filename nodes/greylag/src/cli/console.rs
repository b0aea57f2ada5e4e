//! `greylag console`: opens a node's console in the browser, signed in with this command's credential.

use std::process::{Command, ExitCode, Stdio};

use clap::Args;

use super::{
    connect::Target,
    terminal::{print_line, print_message},
};

#[derive(Debug, Args)]
pub struct ConsoleArgs {
    /// Print the link instead of opening it
    #[arg(long)]
    print: bool,
    /// Address under which the browser reaches the node's HTTP server, behind a tunnel or proxy [default: the node's own]
    #[arg(long)]
    url: Option<String>,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: ConsoleArgs) -> anyhow::Result<ExitCode> {
    let mut link = args.target.connect().await?.link_console().await?;
    link.url = args.url.unwrap_or(link.url);
    // The opener would also start other programs.
    let is_page = ["http://", "https://"].iter().any(|scheme| link.url.starts_with(scheme));
    anyhow::ensure!(is_page, "`{}` is not an address that begins with http:// or https://", link.url);
    if !args.print {
        let opened = open_browser(&link.to_string()).map_or("No browser could be opened. Open", |()| "Opening");
        print_message!("{opened} this link; it signs you in once, within 5 minutes:");
    }
    print_line!("{link}");
    Ok(ExitCode::SUCCESS)
}

/// Does not wait: the program may be the browser itself.
fn open_browser(link: &str) -> std::io::Result<()> {
    let usual = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let program = std::env::var_os("BROWSER").unwrap_or_else(|| usual.into());
    Command::new(program).arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(drop)
}
