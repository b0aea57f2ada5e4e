//! Rule 6: the top-level modules of a crate do not import each other in circles, so that each can be understood
//! without those above it.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    purity::bare,
    tree::{SourceFile, assert_none, files},
};

/// For each module, the others that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

#[test]
fn modules_do_not_import_each_other_in_circles() {
    let mut crates: BTreeMap<String, Imports> = BTreeMap::new();
    for file in files("rs").into_iter().filter(|file| !file.is_test()) {
        let Some((name, path)) = file.path.split_once("/src/") else { continue };
        let module = path.split('/').next().unwrap_or(path).trim_end_matches(".rs");
        if !["lib", "main"].contains(&module) {
            let imports = crates.entry(name.to_owned()).or_default();
            let others = imported(&file).into_iter().filter(|other| other != module);
            imports.entry(module.to_owned()).or_default().extend(others);
        }
    }
    assert!(crates["cluster"]["mesh"].contains("transport"), "imports are not found");
    let mut breaches = Vec::new();
    for (name, imports) in crates {
        let circles = in_circles(&imports);
        for module in &circles {
            let others: Vec<&str> = imports[module].intersection(&circles).map(String::as_str).collect();
            breaches.push(format!("{name}: `{module}` imports {}", others.join(", ")));
        }
    }
    assert_none("modules must not import each other in circles: move what they share to the lower one", breaches);
}

/// The first names of all paths that start with `crate::`, without those in comments and unit tests.
fn imported(file: &SourceFile) -> BTreeSet<String> {
    let code: Vec<&str> = file.code().lines().map(bare).collect();
    code.join("\n").split("crate::").skip(1).flat_map(first_names).collect()
}

/// `a` for `a::B;`, and `a` and `b` for `{a::B, b::{C, D}};`.
fn first_names(paths: &str) -> Vec<String> {
    let name = |path: &str| path.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    let Some(group) = paths.strip_prefix('{') else { return vec![name(paths)] };
    let (mut depth, mut outer) = (1, String::new());
    for c in group.chars() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            c if depth == 1 => outer.push(c),
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    outer.split(',').map(name).collect()
}

/// What remains after repeatedly removing the modules that import none of the others, or that none of them imports.
fn in_circles(imports: &Imports) -> BTreeSet<String> {
    let mut left: BTreeSet<String> = imports.keys().cloned().collect();
    loop {
        let imported: BTreeSet<&String> = left.iter().flat_map(|module| &imports[module]).collect();
        let stays = |module: &&String| imported.contains(*module) && !imports[*module].is_disjoint(&left);
        let next: BTreeSet<String> = left.iter().filter(stays).cloned().collect();
        if next.len() == left.len() {
            return next;
        }
        left = next;
    }
}

#[test]
fn circles_are_found() {
    assert_eq!(first_names("{\n    a::{B, c::D},\n    e,\n};\nuse f::G;"), ["a", "e", ""]);
    assert_eq!(first_names("a::B, c"), ["a"]);
    let imports = |pairs: &[(&str, &[&str])]| -> Imports {
        pairs
            .iter()
            .map(|(module, all)| ((*module).to_owned(), all.iter().map(|m| (*m).to_owned()).collect()))
            .collect()
    };
    let straight = imports(&[("a", &["b", "c"]), ("b", &["c", "Type"]), ("c", &[])]);
    assert!(in_circles(&straight).is_empty());
    let circle = imports(&[("a", &["b"]), ("b", &["c"]), ("c", &["b", "d"]), ("d", &[])]);
    assert_eq!(in_circles(&circle).into_iter().collect::<Vec<_>>(), ["b", "c"]);
}
