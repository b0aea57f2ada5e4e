//! Rule 6: modules with the same parent do not import each other in circles, so that each can be understood without
//! those above it. The imports of a module include those of all modules inside it.
//!
//! `circles.txt` lists the circles that are tolerated until somebody works on their modules. It may only shrink.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    modules::Modules,
    tree::{assert_none, files},
};

/// For each module of one parent, the siblings that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Each line names a parent and the modules of one circle in it, such as `cluster/raft: leader_tasks voters`.
const TOLERATED: &str = include_str!("circles.txt");

#[test]
fn modules_do_not_import_each_other_in_circles() {
    let parents = group_by_parent(&Modules::read(&files("rs")));
    assert!(parents["cluster"]["mesh"].contains("transport"), "imports are not found");
    assert!(parents["actors/coordinator/query"]["pipeline"].contains("execute"), "nested imports are not found");
    let mut found = BTreeSet::new();
    for (parent, imports) in &parents {
        found.extend(find_circles(imports).iter().map(|circle| format!("{parent}: {}", circle.join(" "))));
    }
    let tolerated: BTreeSet<String> = list_tolerated().map(str::to_owned).collect();
    let new = found.difference(&tolerated).map(|circle| format!("in a circle: {circle}"));
    let gone = tolerated.difference(&found).map(|circle| format!("no longer so, remove it from circles.txt: {circle}"));
    let rule = "modules must not import each other in circles: move what they share to the lower one";
    assert_none(rule, new.chain(gone).collect());
}

#[test]
fn the_actors_tolerate_no_circle() {
    let breaches = list_tolerated().filter(|circle| circle.starts_with("actors")).map(str::to_owned).collect();
    assert_none("circles.txt must not list modules of the actors", breaches);
}

fn list_tolerated() -> impl Iterator<Item = &'static str> {
    TOLERATED.lines().filter(|line| !line.starts_with('#'))
}

/// An import counts between the two ancestors of its ends that are siblings. An import between a module and one inside
/// it does not count.
fn group_by_parent(modules: &Modules) -> BTreeMap<String, Imports> {
    let mut parents: BTreeMap<String, Imports> = BTreeMap::new();
    for (from, to) in modules.list_imports() {
        let Some(depth) = from.iter().zip(&to).position(|(from, to)| from != to) else { continue };
        let siblings = parents.entry(from[..depth].join("/")).or_default();
        siblings.entry(from[depth].clone()).or_default().insert(to[depth].clone());
    }
    parents
}

/// Returns the sets of modules in which each one reaches all others.
fn find_circles(imports: &Imports) -> BTreeSet<Vec<&str>> {
    let reached: BTreeMap<&str, BTreeSet<&str>> =
        imports.keys().map(|module| (module.as_str(), list_reached(imports, module))).collect();
    let reaches = |from: &str, to: &str| reached.get(from).is_some_and(|all| all.contains(to));
    let circles =
        reached.iter().map(|(module, all)| all.iter().copied().filter(|other| reaches(other, module)).collect());
    circles.filter(|circle: &Vec<&str>| !circle.is_empty()).collect()
}

fn list_reached<'a>(imports: &'a Imports, start: &'a str) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut open = vec![start];
    while let Some(module) = open.pop() {
        let imported = imports.get(module).into_iter().flatten().map(String::as_str);
        open.extend(imported.filter(|other| reached.insert(*other)));
    }
    reached
}

#[test]
fn circles_are_found() {
    let imports = |lines: &[&str]| -> Imports {
        let split = lines.iter().map(|line| line.split(' ').map(str::to_owned));
        split.map(|mut names| (names.next().unwrap(), names.collect())).collect()
    };
    assert!(find_circles(&imports(&["a b c", "b c", "c"])).is_empty());
    let two = imports(&["a b", "b c", "c b d", "d e", "e f", "f d g"]);
    assert_eq!(Vec::from_iter(find_circles(&two)), [vec!["b", "c"], vec!["d", "e", "f"]]);
}
