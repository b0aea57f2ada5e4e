//! The modules of our crates, and which others each of them imports. This reads the text of `use` declarations and of
//! paths that begin with `crate::` or `super::`, and follows re-exports to the module that defines an item.

use std::collections::{BTreeMap, BTreeSet};

use crate::tree::{SourceFile, bare};

/// The folder of a crate, followed by the names of modules or items in it.
pub type Path = Vec<String>;

/// A path that stands in a module's text.
#[derive(Debug, PartialEq, Eq)]
struct Mention {
    segments: Vec<String>,
    /// The name that a `use` declaration gives to the item.
    binds: Option<String>,
    /// Whether it is a `#[doc(hidden)] pub use`, which only keeps a former public path valid.
    is_former_path: bool,
}

pub struct Modules(BTreeMap<Path, Vec<Mention>>);

impl Modules {
    /// Reads all files that are not tests.
    pub fn read(files: &[SourceFile]) -> Self {
        let mut modules: BTreeMap<Path, Vec<Mention>> = BTreeMap::new();
        for file in files.iter().filter(|file| !file.is_test()) {
            let Some((folder, path)) = file.path.split_once("/src/") else { continue };
            let names = path.trim_end_matches(".rs").split('/');
            let names = names.filter(|name| *name != "mod" && !["lib.rs", "main.rs"].contains(&path));
            let module = [folder].into_iter().chain(names).map(str::to_owned).collect();
            modules.entry(module).or_default().extend(find_mentions(file.code()));
        }
        Self(modules)
    }

    /// Lists each pair of a module and another one that it imports.
    pub fn list_imports(&self) -> BTreeSet<(&Path, Path)> {
        let mut imports = BTreeSet::new();
        for (module, mentions) in &self.0 {
            let current = mentions.iter().filter(|mention| !mention.is_former_path);
            let targets = current.filter_map(|mention| self.resolve(module, &mention.segments, 0));
            imports.extend(targets.filter(|target| target != module).map(|target| (module, target)));
        }
        imports
    }

    /// Returns the module that defines what `segments` name in `module`, or `None` if that is in another crate.
    fn resolve(&self, module: &Path, segments: &[String], re_exports: usize) -> Option<Path> {
        const RE_EXPORTS_MAX: usize = 8;
        let mut at = module.clone();
        for (index, segment) in segments.iter().enumerate() {
            match segment.as_str() {
                "crate" => at.truncate(1),
                "super" => drop(at.pop()),
                "self" => {}
                name => {
                    let child = [at.as_slice(), &[name.to_owned()]].concat();
                    if self.0.contains_key(&child) {
                        at = child;
                        continue;
                    }
                    if index == 0 {
                        return None;
                    }
                    // What a role's `port` exports is the role's interface, wherever it is defined.
                    if at.last().is_some_and(|module| module == "port") {
                        return Some(at);
                    }
                    let binding = self.0.get(&at)?.iter().find(|mention| mention.binds.as_deref() == Some(name));
                    return match binding {
                        Some(binding) if re_exports < RE_EXPORTS_MAX => {
                            let path = [&binding.segments, &segments[index + 1..]].concat();
                            self.resolve(&at, &path, re_exports + 1)
                        }
                        _ => Some(at),
                    };
                }
            }
        }
        Some(at)
    }
}

fn find_mentions(code: &str) -> Vec<Mention> {
    let mut mentions = Vec::new();
    let mut is_hidden = false;
    let mut lines = code.lines().map(|line| bare(line).trim());
    while let Some(line) = lines.next() {
        if let Some(start) = strip_use(line) {
            let mut tree = start.to_owned();
            while !tree.ends_with(';') {
                let Some(next) = lines.next() else { break };
                tree.push_str(next);
            }
            let paths = expand_tree(tree.trim_end_matches(';'));
            mentions.extend(paths.iter().map(|path| read_use(path, is_hidden)));
        } else {
            let words = line.split(|c: char| !(c.is_alphanumeric() || c == '_' || c == ':'));
            let paths = words.filter(|word| word.starts_with("crate::") || word.starts_with("super::"));
            mentions.extend(paths.map(|path| Mention { segments: split(path), binds: None, is_former_path: false }));
        }
        is_hidden = line == "#[doc(hidden)]";
    }
    mentions
}

/// Returns what follows `use`, if the line begins such a declaration.
fn strip_use(line: &str) -> Option<&str> {
    let (visibility, tree) = line.split_once("use ")?;
    let is_visibility = visibility == "pub " || visibility.starts_with("pub(") && visibility.ends_with(") ");
    (visibility.is_empty() || is_visibility).then_some(tree)
}

/// Turns `a::{b, c::{d, e}}` into `a::b`, `a::c::d` and `a::c::e`.
fn expand_tree(tree: &str) -> Vec<String> {
    let Some((prefix, group)) = tree.trim().split_once('{') else { return vec![tree.trim().to_owned()] };
    let mut depth = 0;
    let is_outer_comma = |c: char| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth == 0
    };
    let branches = group.strip_suffix('}').unwrap_or(group).split(is_outer_comma);
    let paths = branches.filter(|branch| !branch.trim().is_empty()).flat_map(expand_tree);
    paths.map(|path| format!("{prefix}{path}")).collect()
}

fn read_use(text: &str, is_former_path: bool) -> Mention {
    let (path, alias) = text.split_once(" as ").map_or((text, None), |(path, alias)| (path, Some(alias)));
    let segments = split(path.trim_end_matches("::self"));
    let binds = alias.map(str::to_owned).or_else(|| segments.last().cloned());
    Mention { segments, binds, is_former_path }
}

fn split(path: &str) -> Vec<String> {
    path.split("::").map(str::to_owned).collect()
}

#[test]
fn imports_are_followed_to_the_module_that_defines_them() {
    let file = |path: &str, text: &str| SourceFile { path: format!("c/src/{path}"), text: text.to_owned() };
    let modules = Modules::read(&[
        file("lib.rs", "pub use a::Thing as Renamed;"),
        file("a/mod.rs", "pub(crate) use self::x::Thing;\n#[doc(hidden)]\npub use crate::b::Moved;"),
        file("a/x.rs", "use std::fmt;\nuse super::{\n    y::{self, Why},\n    Own,\n};"),
        file("a/y.rs", "// crate::b::Comment\nfn f() {}\nmod tests {\n use crate::b;"),
        file("b.rs", "fn f() { crate::Renamed::new() }"),
    ]);
    let imports: Vec<String> =
        modules.list_imports().iter().map(|(from, to)| format!("{} > {}", from.join("/"), to.join("/"))).collect();
    assert_eq!(imports, ["c > c/a/x", "c/a > c/a/x", "c/a/x > c/a", "c/a/x > c/a/y", "c/b > c/a/x"]);
}
