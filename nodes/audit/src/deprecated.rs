//! Fields of records that have a deprecated name too (`protocol::deprecated` lists them). Programs read the files
//! themselves, so records are written with both names, and read with either.

use greylag_protocol::deprecated::{Surface, list_aliases};
use serde_json::Value;

/// Gives a record of any release both names of each such field.
pub(super) fn add_aliases(record: &mut Value) {
    for alias in list_aliases(Surface::AuditField) {
        copy_field(record, alias.old, alias.new);
        copy_field(record, alias.new, alias.old);
    }
}

/// Paths are dotted. An existing value is kept.
fn copy_field(record: &mut Value, from: &str, to: &str) -> Option<()> {
    let value = from.split('.').try_fold(&*record, |object, name| object.get(name))?.clone();
    let mut names = to.split('.');
    let last = names.next_back()?;
    let parent = names.try_fold(record.as_object_mut()?, |object, name| {
        object.entry(name).or_insert_with(|| Value::Object(Default::default())).as_object_mut()
    })?;
    parent.entry(last).or_insert(value);
    Some(())
}

/// `gateway` and `door`.
pub(super) mod gateway {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    #[derive(Deserialize)]
    struct Names {
        gateway: Option<String>,
        door: Option<String>,
    }

    pub fn serialize<S: Serializer>(name: &str, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([("gateway", name), ("door", name)])
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
        let Names { gateway, door } = Names::deserialize(deserializer)?;
        gateway.or(door).ok_or_else(|| D::Error::missing_field("gateway"))
    }
}

/// `claimed`, and its `request_id` beside it.
pub(super) mod claimed {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    type Claimed = BTreeMap<String, String>;

    #[derive(Serialize, Deserialize)]
    struct Names {
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        claimed: Claimed,
        #[serde(skip_serializing_if = "Option::is_none")]
        request_id: Option<String>,
    }

    pub fn serialize<S: Serializer>(claimed: &Claimed, serializer: S) -> Result<S::Ok, S::Error> {
        Names { claimed: claimed.clone(), request_id: claimed.get("request_id").cloned() }.serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Claimed, D::Error> {
        let Names { mut claimed, request_id } = Names::deserialize(deserializer)?;
        if let Some(id) = request_id {
            claimed.entry("request_id".into()).or_insert(id);
        }
        Ok(claimed)
    }
}
