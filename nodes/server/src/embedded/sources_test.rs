//! Which sources arguments, options and variables become, and which are refused.

#![allow(clippy::unwrap_used)]
use std::fs;

use greylag_actors::ports::edge::Secrets;

use super::{configure_node, plan_sources};

/// Each source as `name kind key=value ...`, in a folder `.` with some files.
fn plan(arguments: &[&str], options: &[&str], variables: &[(&str, &str)]) -> Result<Vec<String>, String> {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("lake")).unwrap();
    fs::create_dir(dir.path().join("out.parquet")).unwrap();
    let parts = ["out.parquet/part-0.snappy.parquet", "out.parquet/_SUCCESS"];
    for name in ["orders.csv", "lake/orders.csv", "2024 Q1.csv", "system.db"].into_iter().chain(parts) {
        fs::write(dir.path().join(name), "n\n").unwrap();
    }
    fs::write(dir.path().join("shop.bin"), b"SQLite format 3\0...").unwrap();
    let own = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let sources = plan_sources(&own(arguments), &own(options), dir.path(), &variables).map_err(|e| format!("{e:#}"))?;
    let lines = sources.specs.iter().map(|spec| {
        let options: Vec<String> = spec.options.iter().map(|(key, value)| format!("{key}={value}")).collect();
        format!("{} {} {}", spec.name, spec.kind, options.join(" ")).replace(dir.path().to_str().unwrap(), ".")
    });
    Ok(lines.collect())
}

#[test]
fn paths_become_sources_with_distinct_names() {
    let paths =
        ["orders.csv", "./lake/orders.csv", "lake/", "lake/*.csv", "2024 Q1.csv", "system.db", "shop.bin", "lake/"];
    let expected = [
        "orders files path=./orders.csv",
        "orders_2 files path=./lake/orders.csv",
        "lake files path=./lake",
        "lake_2 files path=./lake/*.csv",
        "_2024_q1 files path=./2024 Q1.csv",
        "_system files path=./system.db",
        "shop sqlite path=./shop.bin",
    ];
    assert_eq!(plan(&paths, &[], &[]).unwrap(), expected);
    assert_eq!(plan(&["out.parquet"], &[], &[]).unwrap(), ["out files path=./out.parquet table=out"]);
    for (wrong, message) in
        [("gone.csv", "`gone.csv`: No such"), ("gone/*", "No such"), ("/dev/null", "pipes"), ("", "empty")]
    {
        assert!(plan(&[wrong], &[], &[]).unwrap_err().contains(message), "{wrong}");
    }
}

#[test]
fn passwords_are_in_no_source_and_no_message() {
    let urls = ["postgres://u:hunter2@h/a", "postgresql://u:hunter2@h/b", "mysql://u:hunter2@h/c"].map(str::to_owned);
    let sources = plan_sources(&urls, &[], "/".as_ref(), &Default::default()).unwrap();
    for ((spec, url), name) in sources.specs.iter().zip(&urls).zip(["postgres", "postgres_2", "mysql"]) {
        assert!(spec.name.as_str() == name && name.starts_with(&spec.kind));
        assert_eq!(&sources.resolve(&spec.options["url"]).unwrap(), url);
    }
    assert!(!format!("{:?}", sources.specs).contains("hunter2"));
    assert_eq!(sources.resolve("env:PATH").ok(), std::env::var("PATH").ok());
    for wrong in
        ["pg://u:hunter2@h", "postgres:/u:hunter2@h/a", "password=hunter2", "s3://k:hunter2@b", "az://c?sig=hunter2"]
    {
        let error = plan(&["lake", wrong], &[], &[]).unwrap_err();
        assert!(error.starts_with("argument 2 of --local") && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_catalog_makes_a_source_of_iceberg() {
    let planned = plan(&["s3://ice"], &["catalog=https://h"], &[]).unwrap();
    assert_eq!(planned, ["ice iceberg catalog=https://h path=s3://ice"]);
}

#[test]
fn an_option_is_for_all_sources_or_for_one() {
    let plan = |options: &[&str]| plan(&["orders.csv", "lake"], options, &[]);
    let expected = ["orders files null= path=./orders.csv", "lake files null=a=b path=./lake"];
    assert_eq!(plan(&["lake.null=a=b", "null="]).unwrap(), expected);
    assert!(plan(&["pond.null="]).unwrap_err().contains("the sources are `orders`, `lake`"));
    assert!(plan(&["null"]).unwrap_err().contains("KEY=VALUE"));
}

#[test]
fn object_stores_get_references_to_the_usual_variables() {
    let variables = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_SESSION_TOKEN", "token"),
        ("AWS_REGION", ""),
        ("AWS_DEFAULT_REGION", "north"),
        ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1"),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:2"),
        ("GOOGLE_APPLICATION_CREDENTIALS", "key.json"),
        ("AZURE_STORAGE_ACCOUNT", "acme"),
        ("AZURE_STORAGE_KEY", "key"),
        ("AZURE_STORAGE_SAS_TOKEN", "sas"),
    ];
    let expected = [
        "my_lake files access_key_id=env:AWS_ACCESS_KEY_ID endpoint=http://127.0.0.1:1 path=s3://my-lake/t region=north \
         secret_access_key=env:AWS_SECRET_ACCESS_KEY session_token=env:AWS_SESSION_TOKEN",
        "g files path=gs://g service_account_key=file:./key.json",
        "c files account=acme account_key=env:AZURE_STORAGE_KEY path=az://c/t sas_token=env:AZURE_STORAGE_SAS_TOKEN",
        "lake files path=./lake",
    ];
    assert_eq!(plan(&["s3://my-lake/t", "gs://g", "az://c/t", "lake"], &[], &variables).unwrap(), expected);
    assert_eq!(plan(&["abfss://c@a.example/t"], &[], &[]).unwrap(), ["c files path=abfss://c@a.example/t"]);
    let given = plan(&["s3://b"], &["access_key_id=env:MINE", "region=south"], &variables).unwrap();
    assert_eq!(given, ["b files access_key_id=env:MINE endpoint=http://127.0.0.1:1 path=s3://b region=south"]);
}

#[test]
fn only_limits_come_from_variables() {
    let variables = [("GREYLAG_LIMITS__SPILL_BYTES_MAX", "7"), ("GREYLAG_HTTP", "127.0.0.1:1")];
    let config = configure_node(variables.into_iter().map(|(name, value)| (name.into(), value.into()))).unwrap();
    assert_eq!((config.limits.spill_bytes_max, config.http.listen, config.is_alone()), (7, None, true));
}
