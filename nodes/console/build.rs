//! Installs the console's npm dependencies and bundles it, all below `OUT_DIR`.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// Set where a binary without a console must not be made: in tests and for packages.
const REQUIRED: &str = "GREYLAG_REQUIRE_CONSOLE";

fn main() -> Outcome {
    for input in ["web", "package.json", "package-lock.json", "bundle.mjs"] {
        println!("cargo::rerun-if-changed={input}");
    }
    println!("cargo::rerun-if-changed=../browser/package");
    let source = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?);
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let site = out.join("site");
    empty_folder(&site)?;
    if let Err(cause) = bundle_site(&source, &out.join("npm"), &site) {
        if std::env::var_os(REQUIRED).is_some() {
            return Err(cause);
        }
        for line in format!("the console is left out: {cause}").lines() {
            println!("cargo::warning={line}");
        }
        println!("cargo::warning=install Node.js 20 or later with npm, then build again");
        // A path that does not exist counts as changed, so the next build tries again.
        println!("cargo::rerun-if-changed={}", out.join("absent").display());
        empty_folder(&site)?;
        fs::copy(source.join("web/unbuilt.html"), site.join("index.html"))?;
    }
    fs::write(out.join("files.rs"), list_files(&site)?)?;
    Ok(())
}

fn empty_folder(folder: &Path) -> Outcome {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    Ok(fs::create_dir_all(folder)?)
}

fn bundle_site(source: &Path, work: &Path, site: &Path) -> Outcome {
    fs::create_dir_all(work)?;
    let lock = fs::read(source.join("package-lock.json"))?;
    let installed = work.join("installed-lock.json");
    if fs::read(&installed).ok().as_ref() != Some(&lock) {
        fs::copy(source.join("package.json"), work.join("package.json"))?;
        fs::write(work.join("package-lock.json"), &lock)?;
        let flags = ["--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund"];
        run_tool(Command::new("npm").arg("ci").args(flags).current_dir(work))?;
        fs::write(installed, lock)?;
    }
    // Node looks for a script's imports beside the script.
    fs::copy(source.join("bundle.mjs"), work.join("bundle.mjs"))?;
    let mut node = Command::new("node");
    run_tool(node.arg("bundle.mjs").args([source, site]).current_dir(work))
}

fn run_tool(command: &mut Command) -> Outcome {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output();
    let output = output.map_err(|cause| format!("`{name}` cannot be started: {cause}"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(format!("`{name}` failed: {}", said.trim()).into())
}

/// Writes the table of `lib.rs` as a Rust expression.
fn list_files(site: &Path) -> Outcome<String> {
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(site)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        names.insert(name.trim_end_matches(".gz").trim_end_matches(".br").to_owned());
    }
    let include = |name: String| match site.join(name) {
        path if path.exists() => format!("include_bytes!({path:?})"),
        _ => "&[]".to_owned(),
    };
    let mut rows = String::new();
    for name in names {
        let media_type = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            Some("wasm") => "application/wasm",
            _ => "text/plain; charset=utf-8",
        };
        let [plain, gzip, brotli] = ["", ".gz", ".br"].map(|end| include(format!("{name}{end}")));
        rows += &format!(
            "({name:?}, File {{ media_type: {media_type:?}, \
             plain: {plain}, gzip: {gzip}, brotli: {brotli} }}),\n"
        );
    }
    Ok(format!("&[\n{rows}]"))
}
