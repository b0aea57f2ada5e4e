//! The options of a session by name, as clients set and list them.

use std::{collections::BTreeMap, time::Duration};

use greylag_client::session_options::{OptionFault, OptionValue};
use greylag_protocol::{
    dialect::StatementDialect,
    repair::RepairMode,
    statement::{Delivery, Distribution, SessionOptions, StageOutput, WideDecimals},
    text::zone::Zone,
    trace::TraceParent,
};

/// Maximum of `greylag.batch_rows`.
pub(crate) const BATCH_ROWS_MAX: u32 = 1 << 20;

/// Sets one option. An empty value or text resets it to its default.
pub(crate) fn set(options: &mut SessionOptions, name: &str, value: &OptionValue) -> Result<(), OptionFault> {
    let defaults = SessionOptions::default();
    match name {
        "greylag.delivery" => options.delivery = choose(value, Delivery::find)?.unwrap_or(defaults.delivery),
        "greylag.dialect" => options.dialect = choose(value, StatementDialect::find)?.unwrap_or_default(),
        "greylag.repair" => options.repair = choose(value, RepairMode::find)?.unwrap_or_default(),
        "greylag.partial_results" => options.partial_results = choose(value, parse_switch)?.unwrap_or_default(),
        "greylag.cache" => options.skips_cache = choose(value, parse_switch)? == Some(false),
        "greylag.rewrite" => options.skips_rewriting = choose(value, parse_switch)? == Some(false),
        "greylag.wide_decimals" => options.wide_decimals = choose(value, WideDecimals::find)?,
        "greylag.traceparent" => options.trace = choose(value, TraceParent::parse)?,
        "greylag.timeout_ms" => {
            options.timeout = match number(value)? {
                None => defaults.timeout,
                Some(0) => return Err(OptionFault::Value),
                Some(millis) => Some(Duration::from_millis(millis)),
            }
        }
        "greylag.batch_rows" => {
            options.batch_rows = match number(value)?.map(u32::try_from) {
                None => defaults.batch_rows,
                Some(Ok(rows)) if (1..=BATCH_ROWS_MAX).contains(&rows) => rows,
                Some(_) => return Err(OptionFault::Value),
            }
        }
        "greylag.resumable" => {
            options.resumable = match value {
                OptionValue::Unset => defaults.resumable,
                OptionValue::Text(text) if text == "true" => true,
                OptionValue::Text(text) if text == "false" => false,
                _ => return Err(OptionFault::Value),
            }
        }
        "greylag.distribution" => options.distribution = choose(value, Distribution::find)?.unwrap_or_default(),
        "greylag.stage_output" => options.stage_output = choose(value, StageOutput::find)?.unwrap_or_default(),
        "greylag.search_path" => {
            options.search_path = match value {
                OptionValue::Unset => defaults.search_path,
                OptionValue::Text(text) => schemas(text),
                _ => return Err(OptionFault::Value),
            }
        }
        "greylag.time_zone" => {
            let zone = match value {
                OptionValue::Unset => Zone::UTC,
                OptionValue::Text(text) if text.is_empty() => Zone::UTC,
                OptionValue::Text(text) => Zone::parse_setting(text).ok_or(OptionFault::Value)?,
                _ => return Err(OptionFault::Value),
            };
            options.time_zone = (zone != Zone::UTC).then(|| zone.write_label());
        }
        _ => return Err(OptionFault::Name),
    }
    Ok(())
}

/// What `find` makes of a text. `None` for the default.
fn choose<T>(value: &OptionValue, find: fn(&str) -> Option<T>) -> Result<Option<T>, OptionFault> {
    match value {
        OptionValue::Unset => Ok(None),
        OptionValue::Text(text) if text.is_empty() => Ok(None),
        OptionValue::Text(text) => find(text).map(Some).ok_or(OptionFault::Value),
        _ => Err(OptionFault::Value),
    }
}

fn parse_switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "on" => Some(true),
        "false" | "off" => Some(false),
        _ => None,
    }
}

/// The names in `a, "B c"`. PostgreSQL's `"$user"` is a schema that nobody has here.
fn schemas(text: &str) -> Vec<String> {
    let names = text.split(',').map(|name| name.trim().trim_matches(['"', '\'']));
    names.filter(|name| !name.is_empty() && *name != "$user").map(str::to_owned).collect()
}

fn number(value: &OptionValue) -> Result<Option<u64>, OptionFault> {
    match value {
        OptionValue::Unset => Ok(None),
        OptionValue::Text(text) if text.is_empty() => Ok(None),
        OptionValue::Text(text) => text.parse().map(Some).map_err(|_| OptionFault::Value),
        OptionValue::Whole(whole) => u64::try_from(*whole).map(Some).map_err(|_| OptionFault::Value),
        OptionValue::Other => Err(OptionFault::Value),
    }
}

/// The value of an option as `SHOW` returns it. `None` for an unknown option.
pub(crate) fn shown(options: &SessionOptions, name: &str) -> Option<String> {
    Some(match listed(options).remove(name)? {
        OptionValue::Text(text) => text,
        OptionValue::Whole(whole) => whole.to_string(),
        OptionValue::Unset | OptionValue::Other => "default".to_owned(),
    })
}

/// All options with their values.
pub(crate) fn listed(options: &SessionOptions) -> BTreeMap<String, OptionValue> {
    let timeout = options.timeout.map_or(OptionValue::Unset, |timeout| {
        OptionValue::Whole(i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX))
    });
    let wide_decimals =
        options.wide_decimals.map_or(OptionValue::Unset, |choice| OptionValue::Text(choice.name().to_owned()));
    [
        ("greylag.delivery".to_owned(), OptionValue::Text(options.delivery.name().to_owned())),
        ("greylag.timeout_ms".to_owned(), timeout),
        ("greylag.batch_rows".to_owned(), OptionValue::Whole(options.batch_rows.into())),
        ("greylag.resumable".to_owned(), OptionValue::Text(options.resumable.to_string())),
        ("greylag.distribution".to_owned(), OptionValue::Text(options.distribution.name().to_owned())),
        ("greylag.stage_output".to_owned(), OptionValue::Text(options.stage_output.name().to_owned())),
        ("greylag.search_path".to_owned(), OptionValue::Text(options.search_path.join(", "))),
        ("greylag.time_zone".to_owned(), OptionValue::Text(options.find_zone().write_setting())),
        ("greylag.dialect".to_owned(), OptionValue::Text(options.dialect.name().to_owned())),
        ("greylag.repair".to_owned(), OptionValue::Text(options.repair.name().to_owned())),
        ("greylag.partial_results".to_owned(), OptionValue::Text(options.partial_results.to_string())),
        ("greylag.cache".to_owned(), OptionValue::Text((!options.skips_cache).to_string())),
        ("greylag.rewrite".to_owned(), OptionValue::Text((!options.skips_rewriting).to_string())),
        ("greylag.wide_decimals".to_owned(), wide_decimals),
        ("greylag.traceparent".to_owned(), OptionValue::Text(options.trace.map(|t| t.to_string()).unwrap_or_default())),
    ]
    .into()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn what_is_listed_can_be_set_again() {
        let options = SessionOptions {
            delivery: Delivery::Spooled,
            timeout: Some(Duration::from_millis(9)),
            batch_rows: 3,
            resumable: true,
            stage_output: StageOutput::Kept,
            dialect: StatementDialect::Prql,
            repair: RepairMode::Run,
            partial_results: true,
            skips_cache: true,
            skips_rewriting: true,
            wide_decimals: Some(WideDecimals::Narrow),
            trace: Some(TraceParent { trace: greylag_protocol::TraceId(7), span: 9, is_sampled: true }),
            time_zone: Some("-03:30".into()),
            search_path: vec!["shop".into(), "My pg.sales".into()],
            ..SessionOptions::default()
        };
        let mut again = SessionOptions::default();
        for (name, value) in listed(&options) {
            set(&mut again, &name, &value).unwrap();
        }
        assert_eq!(again, options);
    }
}
