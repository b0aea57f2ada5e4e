//! Valid documents, and the errors for invalid ones.

#![allow(clippy::unwrap_used, clippy::panic)]
use greylag_protocol::ErrorCode;

use super::*;

fn parse(text: &str) -> Result<Vec<Resource>> {
    parse_resources(text, &|file| match file {
        "doctors.cedar" => Ok("permit (principal, action, resource);\n".into()),
        _ => Err(MeshError::invalid_resource(format!("`{file}` cannot be read"))),
    })
}

#[test]
fn a_quota_has_credits_or_statements_by_its_period() {
    let read = |rest: &str| parse_resources(&format!("kind: Quota\norganisation: a\n{rest}"), &|_| Ok(String::new()));
    let rate = read("period: second\nstatements: 20").unwrap().remove(0);
    assert!(matches!(rate, Resource::Quota { limit: 20, .. }));
    assert_eq!(parse_resources(&resource_yaml(&rate).unwrap(), &|_| Ok(String::new())).unwrap(), [rate]);
    for (wrong, field) in [
        ("period: second\nstatements: 0", "statements"),
        ("period: second\ncredits: 1", "credits"),
        ("period: day\nstatements: 1", "statements"),
        ("period: day", "credits"),
    ] {
        assert!(read(wrong).unwrap_err().message.contains(field), "{wrong}");
    }
}

#[test]
fn reads_several_documents() {
    let text = "kind: Source\nname: orders\nconnector: postgres\noptions:\n  host: db\n  port: 5432\n  password: env:PGPASS\nreplicas: 2\n---\nkind: Source\nname: lake\nconnector: files\noptions: { path: /data }\nlabels: { site: a }\n";
    let resources = parse(text).unwrap();
    assert_eq!(resources.len(), 2);
    let Resource::Source(first) = &resources[0] else { panic!() };
    assert_eq!((first.options["port"].as_str(), first.replicas), ("5432", 2));
}

#[test]
fn reads_what_governs() {
    let text = "kind: Policy\nname: doctors\nfile: doctors.cedar\n---\nkind: Policy\nname: nobody\ntext: |\n  forbid (principal, action, resource);\n---\nkind: Tag\nname: pii\non:\n  - { tables: clinic.*.patients, columns: name }\n  - tables: lab.*.*\n---\nkind: Attribute\nname: ward\ntype: text\n---\nkind: Governance\nutc_offset: \"-03:30\"\nprices: { statement: 7 }\nbudgets:\n  - { role: analyst, rows_max: 1000 }\nweights: { clinic: 3 }\n---\nkind: Quota\norganisation: clinic\nagent: planner\nperiod: day\ncredits: 12.5\n";
    let mut resources = parse(text).unwrap();
    let policy = |id: &str, text: &str| Resource::Policy { id: id.to_owned(), text: text.to_owned() };
    assert_eq!(resources[0], policy("doctors", "permit (principal, action, resource);"));
    assert_eq!(resources[1], policy("nobody", "forbid (principal, action, resource);"));
    let whole = TagPlace { tables: "lab.*.*".into(), columns: None };
    assert!(matches!(&resources[2], Resource::Tag { places, .. } if places.len() == 2 && places[1] == whole));
    assert_eq!(resources[3], Resource::Attribute { name: "ward".into(), kind: AttributeKind::Text });
    let Resource::Governance(settings) = &resources[4] else { panic!() };
    assert_eq!((settings.utc_offset_minutes, settings.environment.as_str()), (-210, "production"));
    assert_eq!((settings.prices.statement, settings.prices.cpu_ms), (7, Prices::default().cpu_ms));
    assert!(matches!(resources[5], Resource::Quota { limit: 12_500_000, .. }));
    resources.sort_by_key(Resource::turn);
    let order: Vec<String> = resources.iter().map(|r| r.id().to_string()).collect();
    let expected =
        ["governance", "attribute ward", "tag pii", "policy doctors", "policy nobody", "quota clinic/planner per day"];
    assert_eq!(order, expected);
}

#[test]
fn says_what_is_wrong() {
    for (text, word) in [
        ("kind: Source\nname: Bad Name\nconnector: files\n", "Bad Name"),
        ("kind: Source\nname: a\nconnector: files\nreplica: 2\n", "did you mean `replicas`?"),
        ("kind: Sauce\nname: a\n", "did you mean `Source`?"),
        ("kind: Source\nname: a\nconnector: files\nreplicas: 0\n", "replicas"),
        ("kind: Policy\nname: p\n", "either `text` or `file`"),
        ("kind: Policy\nname: p\nfile: gone.cedar\n", "gone.cedar"),
        ("kind: Policy\nname: p\ntext: a\nfile: doctors.cedar\n", "either"),
        ("kind: Tag\nname: t\non: []\n", "`on`"),
        ("kind: Tag\nname: t\non: [{ table: a.b.c }]\n", "did you mean `tables`?"),
        ("kind: Attribute\nname: a\ntype: number\n", "number"),
        ("kind: Governance\nutc_offset: '2'\n", "+02:00"),
        ("kind: Quota\norganisation: o\nperiod: day\ncredits: 0.0000001\n", "six decimal places"),
        ("kind: Quota\norganisation: o\nperiod: day\ncredits: -1\n", "credits"),
        ("kind: Quota\norganisation: ' '\nperiod: day\ncredits: 1\n", "name"),
    ] {
        let error = parse(text).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidResource);
        assert!(error.message.contains(word), "{text}: {error}");
    }
}

const LAKE: &str = "kind: Source\nname: lake\nconnector: files\noptions:\n  path: /srv/lake\n";

#[test]
fn keys_are_names_whatever_they_look_like() {
    let text = format!("{LAKE}  null: NA\n  header: false\nlabels: &l {{ true: a, 007: b, <<: {{ c: d }} }}\n");
    let resources = parse(&text).unwrap();
    let Resource::Source(source) = &resources[0] else { panic!() };
    assert_eq!((source.options["null"].as_str(), source.options["header"].as_str()), ("NA", "false"));
    assert_eq!(source.labels.keys().collect::<Vec<_>>(), ["007", "c", "true"]);
    assert_eq!(parse(&resource_yaml(&resources[0]).unwrap()).unwrap(), resources);
    assert_eq!(parse(&format!("\u{feff}---\n# none\n---\n{}", text.replace('\n', "\r\n"))).unwrap(), resources);
}

#[test]
fn errors_name_line_and_field() {
    for (rest, message) in [
        ("replicas: \"1\"", "line 6, field `replicas`: expected a whole number without quotes, found a text"),
        ("replicas: 0", "line 6, field `replicas`: must be at least 1"),
        ("replica: 1", "line 6, field `replica`: unknown field"),
        ("  delimiter:", "line 6, field `options.delimiter`: expected a text"),
        ("  null: NULL", "line 6, field `options.null`: expected a text"),
        (
            "labels:\n  rack: 7",
            "line 7, field `labels.rack`: expected a text, found a number; write the text in quotes",
        ),
        ("labels: hunter2", "line 6, field `labels`: expected a map, found a text"),
        ("---\nname: t\nkind: Tags", "line 8, field `kind`: unknown variant"),
        ("---\nname: t", "line 7: missing field `kind`"),
        ("---\nkind: View\nname: v", "line 7: missing field `sql`"),
        ("---\n- kind: View", "line 7: expected a map"),
        ("---\nkind: Tag\nname: t\non:\n- tables: a\n- columns: b", "line 11, field `on[1]`: missing field `tables`"),
        ("---\nkind: Governance\nprices:\n  cpu_ms: -1", "line 9, field `prices.cpu_ms`: "),
        ("---\nkind: Policy\nname: p\nfile: gone.cedar", "line 9, field `file`: `gone.cedar`"),
        ("name: again", "line 6"),
        ("labels: [", "line "),
    ] {
        let error = parse(&format!("{LAKE}{rest}\n")).unwrap_err();
        assert!(error.message.contains(message) && !error.message.contains("hunter2"), "{rest}: {error}");
    }
}

#[test]
fn a_later_error_is_located_by_what_it_names() {
    let declared = parse_declarations(LAKE, &|_| Ok(String::new())).unwrap();
    let locate = |message| declared[0].1.locate_message(message);
    assert_eq!(locate("source `lake`: option `path` is wrong"), "line 5, field `options.path`");
    assert_eq!(locate("connector `files` is not known"), "line 3, field `connector`");
    assert_eq!(locate("no leader"), "line 1");
}

#[test]
fn offsets_are_hours_and_minutes() {
    for (text, minutes) in [("+02:00", Some(120)), ("-03:30", Some(-210)), ("Z", Some(0)), ("+14:00", Some(840))] {
        assert_eq!(parse_utc_offset(text), minutes, "{text}");
    }
    for wrong in ["", "2", "+2:00", "+15:00", "+02:60", "02:00", "+02", "+0é:00"] {
        assert_eq!(parse_utc_offset(wrong), None, "{wrong}");
    }
}

#[test]
fn samples_are_valid() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("samples");
    let read = |file: &str| {
        std::fs::read_to_string(dir.join(file)).map_err(|e| MeshError::invalid_resource(format!("`{file}`: {e}")))
    };
    let mut kinds = std::collections::BTreeSet::new();
    for entry in std::fs::read_dir(&dir).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|e| e == "yaml") {
            let resources = parse_resources(&std::fs::read_to_string(&path).unwrap(), &read).unwrap();
            kinds.extend(resources.iter().map(Resource::turn));
        }
    }
    assert_eq!(kinds.len(), 6, "there is a sample of each kind");
}
