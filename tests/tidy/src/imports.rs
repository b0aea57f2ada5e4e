//! Rule 1: which crates may depend on which. Rule 2: where DataFusion may appear. Also crates that only some of ours
//! may use.

use std::collections::{BTreeMap, BTreeSet};

use crate::tree::{assert_none, files, root};

/// For each of our crates, those of ours that it may depend on. Crates with DataFusion may use `greylag-features`.
const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("greylag-protocol", &[]),
    ("greylag-features", &[]),
    ("greylag-macros", &[]),
    ("greylag-counting-allocator", &[]),
    ("greylag-config", &["greylag-protocol"]),
    ("greylag-egress", &["greylag-protocol", "greylag-config"]),
    ("greylag-ports", &["greylag-protocol"]),
    ("greylag-cluster", &["greylag-macros", "greylag-protocol", "greylag-config", "greylag-ports"]),
    ("greylag-audit", &["greylag-protocol"]),
    ("greylag-governance", &["greylag-protocol", "greylag-audit"]),
    ("greylag-browser", &["greylag-protocol", "greylag-audit"]),
    ("greylag-console", &[]),
    (
        "greylag-actors",
        &[
            "greylag-macros",
            "greylag-protocol",
            "greylag-config",
            "greylag-ports",
            "greylag-cluster",
            "greylag-governance",
        ],
    ),
    ("greylag-dialects", &["greylag-features", "greylag-protocol"]),
    (
        "greylag-engine",
        &[
            "greylag-features",
            "greylag-macros",
            "greylag-protocol",
            "greylag-counting-allocator",
            "greylag-dialects",
            "greylag-governance",
            "greylag-ports",
        ],
    ),
    (
        "greylag-connectors-base",
        &["greylag-features", "greylag-protocol", "greylag-config", "greylag-egress", "greylag-ports"],
    ),
    (
        "greylag-connectors-conformance",
        &["greylag-features", "greylag-counting-allocator", "greylag-protocol", "greylag-ports"],
    ),
    (
        "greylag-connectors-databases",
        &[
            "greylag-features",
            "greylag-macros",
            "greylag-protocol",
            "greylag-config",
            "greylag-ports",
            "greylag-egress",
            "greylag-connectors-base",
            "greylag-connectors-conformance",
        ],
    ),
    (
        "greylag-connectors-files",
        &[
            "greylag-features",
            "greylag-macros",
            "greylag-protocol",
            "greylag-config",
            "greylag-ports",
            "greylag-engine",
            "greylag-egress",
            "greylag-connectors-base",
            "greylag-connectors-conformance",
        ],
    ),
    (
        "greylag-connectors",
        &[
            "greylag-features",
            "greylag-macros",
            "greylag-protocol",
            "greylag-config",
            "greylag-ports",
            "greylag-engine",
            "greylag-egress",
            "greylag-connectors-base",
            "greylag-connectors-conformance",
            "greylag-connectors-databases",
            "greylag-connectors-files",
        ],
    ),
    ("greylag-client", &["greylag-protocol"]),
    (
        "greylag-gateways",
        &[
            "greylag-macros",
            "greylag-counting-allocator",
            "greylag-protocol",
            "greylag-egress",
            "greylag-client",
            "greylag-governance",
        ],
    ),
    (
        "greylag-server",
        &[
            "greylag-macros",
            "greylag-features",
            "greylag-protocol",
            "greylag-config",
            "greylag-cluster",
            "greylag-actors",
            "greylag-engine",
            "greylag-governance",
            "greylag-connectors",
            "greylag-client",
            "greylag-egress",
            "greylag-gateways",
            "greylag-console",
        ],
    ),
    (
        "greylag-demo",
        &[
            "greylag-macros",
            "greylag-features",
            "greylag-protocol",
            "greylag-config",
            "greylag-cluster",
            "greylag-engine",
            "greylag-governance",
            "greylag-client",
            "greylag-server",
        ],
    ),
    ("greylag", &["*"]),
    (
        "greylag-python",
        &["greylag-features", "greylag-protocol", "greylag-client", "greylag-gateways", "greylag-server"],
    ),
    (
        "greylag-simulations",
        &[
            "greylag-macros",
            "greylag-features",
            "greylag-protocol",
            "greylag-config",
            "greylag-cluster",
            "greylag-governance",
            "greylag-actors",
            "greylag-engine",
            "greylag-connectors",
            "greylag-server",
            "greylag-client",
        ],
    ),
    ("greylag-tests", &["*"]),
    ("greylag-tidy", &["greylag-protocol"]),
];

/// Crates in which DataFusion may appear.
const WITH_DATAFUSION: [&str; 6] = [
    "greylag-engine",
    "greylag-connectors-files",
    "greylag-connectors",
    "greylag-demo",
    "greylag-simulations",
    "greylag-tests",
];

/// Third-party crates that only these of our crates may use.
const ONLY_IN: [(&str, &[&str]); 13] = [
    ("pyo3", &["greylag-python"]),
    ("prqlc", &["greylag-dialects"]),
    ("rmcp", &["greylag-gateways"]),
    ("async-graphql", &["greylag-gateways"]),
    ("iceberg", &["greylag-connectors-files"]),
    ("rmp-serde", &["greylag-protocol"]),
    ("bincode", &["greylag-cluster"]),
    ("postcard", &["greylag-protocol", "greylag-cluster"]),
    ("openraft", &["greylag-cluster", "greylag-simulations"]),
    ("ractor_cluster", &["greylag-actors"]),
    ("jsonwebtoken", &["greylag-gateways", "greylag-governance"]),
    ("cedar-policy", &["greylag-governance"]),
    ("turmoil", &["greylag-simulations"]),
];

/// The dependencies of each package by name, development dependencies included.
fn manifests() -> BTreeMap<String, BTreeSet<String>> {
    read_dependencies(&["dependencies", "dev-dependencies", "build-dependencies"])
}

/// The dependencies of each package by name, from these sections of its manifest.
fn read_dependencies(sections: &[&str]) -> BTreeMap<String, BTreeSet<String>> {
    let mut all = BTreeMap::new();
    for file in files("toml").into_iter().filter(|f| f.path.ends_with("Cargo.toml")) {
        let table: toml::Table = file.text.parse().unwrap();
        let Some(package) = table.get("package") else { continue };
        let name = package["name"].as_str().unwrap().to_owned();
        let dependencies =
            sections.iter().filter_map(|s| table.get(*s)?.as_table()).flat_map(|t| t.keys().cloned()).collect();
        all.insert(name, dependencies);
    }
    all
}

#[test]
fn ours_import_ours_only_downwards() {
    let allowed: BTreeMap<_, _> = MAY_IMPORT.iter().copied().collect();
    let mut breaches = Vec::new();
    for (name, dependencies) in manifests() {
        let Some(may) = allowed.get(name.as_str()) else {
            breaches.push(format!("`{name}` has no line in the import table"));
            continue;
        };
        for dependency in dependencies.iter().filter(|d| d.starts_with("greylag")) {
            if !may.contains(&"*") && !may.contains(&dependency.as_str()) {
                breaches.push(format!("`{name}` imports `{dependency}`"));
            }
        }
    }
    assert_none("crates may only depend on the crates listed in the import table", breaches);
}

/// Our crates that Cargo compiles for the tests of `package`, and the third-party crates that their manifests name.
fn list_compiled_for_tests(package: &str) -> BTreeSet<String> {
    let libraries = read_dependencies(&["dependencies", "build-dependencies"]);
    let mut pending: Vec<String> = manifests()[package].iter().cloned().collect();
    let mut compiled = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if compiled.insert(name.clone()) {
            pending.extend(libraries.get(&name).into_iter().flatten().cloned());
        }
    }
    compiled
}

#[test]
fn a_change_to_a_role_compiles_neither_the_engine_nor_the_connectors() {
    assert!(list_compiled_for_tests("greylag-python").contains("greylag-actors"), "indirect imports are not found");
    let is_below_roles =
        |name: &String| name == "greylag-ports" || name == "greylag-engine" || name.starts_with("greylag-connectors");
    let mut breaches = Vec::new();
    for name in manifests().into_keys().filter(is_below_roles) {
        let compiled = list_compiled_for_tests(&name);
        for upper in ["greylag-actors", "greylag-cluster"] {
            if compiled.contains(upper) {
                breaches.push(format!("`{name}` depends on `{upper}`"));
            }
        }
    }
    assert_none("the ports, the engine and the connectors must not depend on the actors or the cluster", breaches);
}

#[test]
fn database_connectors_are_built_and_tested_without_datafusion() {
    let mut breaches = Vec::new();
    for name in ["greylag-connectors-base", "greylag-connectors-databases"] {
        for dependency in list_compiled_for_tests(name) {
            if dependency.starts_with("datafusion") {
                breaches.push(format!("`{name}` depends on `{dependency}`"));
            }
        }
    }
    assert_none("the database connectors and their base must not depend on DataFusion", breaches);
}

#[test]
fn the_counting_allocator_is_not_in_the_product() {
    let counting = ["greylag-counting-allocator", "greylag-connectors-conformance"];
    let mut breaches = Vec::new();
    for (name, dependencies) in read_dependencies(&["dependencies", "build-dependencies"]) {
        if !counting.contains(&name.as_str()) && counting.iter().any(|other| dependencies.contains(*other)) {
            breaches.push(name);
        }
    }
    assert_none("crates that replace the allocator must be development dependencies", breaches);
}

#[test]
fn simulated_entropy_and_time_reach_no_real_node() {
    let linking = manifests().into_iter().filter(|(_, dependencies)| dependencies.contains("greylag-simulations"));
    assert_none("no crate may depend on `greylag-simulations`", linking.map(|(name, _)| name).collect());
}

#[test]
fn datafusion_stays_in_its_rooms() {
    let breaches = manifests()
        .into_iter()
        .filter(|(name, _)| !WITH_DATAFUSION.contains(&name.as_str()))
        .filter(|(_, dependencies)| dependencies.iter().any(|d| d.starts_with("datafusion")))
        .map(|(name, _)| name)
        .collect();
    assert_none("DataFusion may only appear in engine, connectors, demo, simulations, tests", breaches);
}

#[test]
fn guarded_crates_stay_behind_their_module() {
    let mut breaches = Vec::new();
    for (name, dependencies) in manifests() {
        for (guarded, may) in ONLY_IN {
            if dependencies.contains(guarded) && !may.contains(&name.as_str()) {
                breaches.push(format!("`{name}` uses `{guarded}`"));
            }
        }
    }
    let (wire, legacy) = ("protocol/src/wire/", "cluster/src/migration/legacy/");
    for file in files("rs").into_iter().filter(|file| !file.path.starts_with("tests/tidy")) {
        for (codec, places) in [
            ("rmp_serde::", &[wire][..]),
            ("postcard::", &[wire, legacy, "protocol/src/deprecated"]),
            ("bincode::", &[legacy]),
        ] {
            if file.code().contains(codec) && !places.iter().any(|place| file.path.starts_with(place)) {
                breaches.push(format!("{} uses {codec}", file.path));
            }
        }
    }
    assert_none("guarded crates stay where they are wrapped", breaches);
}

#[test]
fn the_lock_has_one_arrow_and_no_openssl() {
    let lock = std::fs::read_to_string(root().join("Cargo.lock")).unwrap();
    let table: toml::Table = lock.parse().unwrap();
    let names: Vec<&str> = table["package"].as_array().unwrap().iter().map(|p| p["name"].as_str().unwrap()).collect();
    let count = |name: &str| names.iter().filter(|n| **n == name).count();
    for single in ["arrow", "datafusion", "sqlparser", "object_store", "rustls"] {
        assert_eq!(count(single), 1, "`{single}` must be in the lock exactly once");
    }
    // The one exception: `iceberg` has an older Arrow, whose batches cross as IPC in one module.
    for double in ["arrow-array", "parquet"] {
        assert_eq!(count(double), 2, "`{double}` must be in the lock once for us and once for `iceberg`");
    }
    for banned in ["openssl", "openssl-sys", "native-tls"] {
        assert_eq!(count(banned), 0, "`{banned}` must not be in the lock");
    }
}
