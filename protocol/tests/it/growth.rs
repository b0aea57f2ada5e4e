//! Messages between releases: what a later one adds is skipped or named, and what an earlier one wrote stays readable.

use std::{collections::BTreeSet, fs, path::Path};

use greylag_protocol::{
    ErrorClass, ErrorCode, MeshError,
    claims::Claims,
    state::{Command, Resource, ResourceChange, SourceSpec},
    step::{Step, StepTimes},
    wire,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::generate::{
    Dice,
    messages::{Each, Roll, TypeVisitor, visit_enums, visit_structs},
};

/// One line for each struct and variant that a release has sent or stored: its name, its fields, and a sample in hex.
const RECORDED: &str = "../tests/compat/messages.txt";
/// Of many random samples, the one nearest to this size is recorded.
const SAMPLE_BYTES: usize = 200;

fn encode(value: &impl Serialize) -> Vec<u8> {
    wire::encode(value, usize::MAX).unwrap()
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, MeshError> {
    wire::decode(bytes, usize::MAX)
}

/// Puts one more field in front of those of an encoded struct.
fn add_field(bytes: &[u8], value: &[u8]) -> Vec<u8> {
    let (count, fields) = match bytes {
        [head @ 0x80..=0x8f, fields @ ..] => (head - 0x80, fields),
        [0xde, 0, count, fields @ ..] => (*count, fields),
        _ => panic!("not a struct with named fields"),
    };
    [&[0xde, 0, count + 1], &encode(&"of_a_later_release")[..], value, fields].concat()
}

#[test]
fn every_struct_skips_fields_that_it_does_not_know() {
    struct Grow;
    impl TypeVisitor for Grow {
        fn visit<T: Each + Serialize + DeserializeOwned>(&mut self, name: &str, _: &[&str]) {
            for seed in 0..5 {
                let dice = &mut Dice::new(seed);
                let bytes = encode(&T::roll(dice));
                let read = decode::<T>(&add_field(&bytes, &encode(&Command::roll(dice))));
                assert_eq!(read.map(|value| encode(&value)), Ok(bytes), "{name}");
            }
        }
    }
    visit_structs(&mut Grow);
    let times: StepTimes = decode(&encode(&json!({ "masks": 7, "later": 8 }))).unwrap();
    assert_eq!(times.iter().filter(|(_, us)| *us > 0).collect::<Vec<_>>(), [(Step::Masks, 7)]);
}

#[test]
fn an_unknown_field_that_a_person_wrote_is_an_error() {
    let written = json!({ "name": "orders", "kind": "files", "replica": 2 });
    assert_eq!(decode::<SourceSpec>(&encode(&written)).unwrap().replicas, 1);
    assert!(serde_json::from_value::<SourceSpec>(written).unwrap_err().to_string().contains("`replica`"));
}

#[test]
fn the_depth_of_skipped_fields_is_limited() {
    let nest = |lists| add_field(&encode(&Claims::default()), &[vec![0x91; lists], vec![0]].concat());
    assert_eq!(decode(&nest(wire::DEPTH_MAX - 1)), Ok(Claims::default()));
    for lists in [wire::DEPTH_MAX, 1_000_000] {
        assert_eq!(decode::<Claims>(&nest(lists)).unwrap_err().code, ErrorCode::MalformedFrame);
    }
}

#[test]
fn an_unknown_error_code_keeps_its_number_and_class() {
    let read = |number: u16, class: &str| -> MeshError {
        decode(&encode(&json!({ "code": { "number": number, "class": class }, "message": "it is cold" }))).unwrap()
    };
    let error = read(3999, "Overload");
    assert_eq!((error.to_string().as_str(), error.class()), ("GL3999: it is cold", ErrorClass::Overload));
    assert_eq!(decode(&encode(&error)), Ok(error));
    assert!(!read(3998, "Permanent").is_retryable());
    assert_eq!(read(3001, "Transient").code, ErrorCode::NoEdge);
    assert_eq!(json!(ErrorCode::NoEdge), "NoEdge");
}

#[test]
fn an_unknown_variant_is_named_and_values_are_not() {
    let refuse = |sent: Value| decode::<Command>(&encode(&sent)).unwrap_err();
    let later = refuse(json!({ "Want": { "role": "Gardener\u{1b}[2J" } }));
    assert!(later.code == ErrorCode::ProtocolVersion && later.message.contains("`Gardener`,"), "{later}");
    let invalid = refuse(json!({ "Remove": { "node": "secret" } }));
    assert!(invalid.code == ErrorCode::MalformedFrame && !invalid.message.contains("secret"), "{invalid}");
}

#[test]
fn sizes_within_the_state_count_no_names() {
    let resource = Resource::Policy { id: "p".into(), text: "x".repeat(200) };
    let change = ResourceChange { id: resource.id(), by: "ada".into(), at_unix_ms: 300, resource: Some(resource) };
    assert_eq!(wire::measure(&change), Some(215));
}

struct Recording<'a> {
    unread: BTreeSet<&'a str>,
    added: String,
}

impl TypeVisitor for Recording<'_> {
    fn visit<T: Each + Serialize + DeserializeOwned>(&mut self, name: &str, shapes: &[&str]) {
        let mut recorded = BTreeSet::new();
        for line in self.unread.extract_if(.., |line| line.split(' ').next() == Some(name)) {
            let (shape, digits) = line.split_once(" = ").unwrap();
            let bytes = hex::decode(digits).unwrap();
            let value: T = decode(&bytes).unwrap_or_else(|error| panic!("`{shape}` must stay readable: {error}"));
            // Signatures and sizes are computed from decoded values, by releases that must agree.
            assert!(encode(&value) == bytes, "`{shape}` has changed; a new field must be left out while it is unset");
            recorded.insert(shape);
        }
        for (at, shape) in shapes.iter().map(|shape| format!("{name}{shape}")).enumerate() {
            if !recorded.contains(shape.as_str()) {
                let samples = (0..40).map(|seed| encode(&T::each(&mut Dice::new(seed))[at]));
                let sample = samples.min_by_key(|bytes| bytes.len().abs_diff(SAMPLE_BYTES)).unwrap();
                self.added += &format!("{shape} = {}\n", hex::encode(sample));
            }
        }
    }
}

#[test]
fn recorded_messages_are_read_and_written_alike() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(RECORDED);
    let text = fs::read_to_string(&path).unwrap();
    let mut recording = Recording { unread: text.lines().collect(), added: String::new() };
    visit_structs(&mut recording);
    visit_enums(&mut recording);
    let Recording { unread, added } = recording;
    assert!(unread.is_empty(), "these types are gone: {unread:?}");
    match std::env::var_os("GREYLAG_TEST_UPDATE") {
        Some(_) => fs::write(path, format!("{text}{added}")).unwrap(),
        None => assert!(added.is_empty(), "record these with GREYLAG_TEST_UPDATE=1:\n{added}"),
    }
}
