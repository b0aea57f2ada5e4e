//! Names, descriptions and arguments of the tools, as models read them. The names are public and never change.

use greylag_protocol::{MeshError, Result, dialect::StatementDialect, memories::RECALLED_MAX};
use serde_json::{Map, Value, json};

use super::{
    jobs::WAIT_SECS_MAX,
    page::{ROWS_DEFAULT, ROWS_MAX},
};

pub(crate) struct Tool {
    pub name: &'static str,
    pub description: &'static str,
    /// Otherwise the scope `describe` is enough.
    pub reads_rows: bool,
    required: &'static [&'static str],
    optional: &'static [&'static str],
}

pub(crate) const TOOLS: [Tool; 12] = [
    Tool {
        name: "search_catalog",
        description: "Finds the tables and views that you may know of by words in their names, columns, descriptions, \
                      tags and glossary terms. Without `text` it lists all. Start here.",
        reads_rows: false,
        required: &[],
        optional: &["text", "offset"],
    },
    Tool {
        name: "describe_table",
        description: "Shows the columns of a table or view, its key, what is masked for you, its measures, and the \
                      joins that lead to other tables.",
        reads_rows: false,
        required: &["table"],
        optional: &["join_to", "offset"],
    },
    Tool {
        name: "sample_table",
        description: "Returns the first rows of a table or view, to show what its values look like.",
        reads_rows: true,
        required: &["table"],
        optional: &["rows"],
    },
    Tool {
        name: "query",
        description: "Runs one read-only query in PostgreSQL's SQL, which can join tables of different sources. Let it \
                      aggregate and filter: only one page of rows is returned. With `preview` it runs nothing, and \
                      estimates the cost.",
        reads_rows: true,
        required: &["sql"],
        optional: &["parameters", "dialect", "rows", "cursor", "preview"],
    },
    Tool {
        name: "explain",
        description: "Shows how a query would run: its operators, and the SQL that each source would get.",
        reads_rows: true,
        required: &["sql"],
        optional: &["parameters", "dialect"],
    },
    Tool {
        name: "why_denied",
        description: "Tells why a query is refused for you, and which policies filter its rows, mask its values or \
                      forbid its columns. It runs nothing.",
        reads_rows: false,
        required: &["sql"],
        optional: &["parameters", "dialect"],
    },
    Tool {
        name: "submit_job",
        description: "Starts a slow or large query in the background, and keeps its rows for `fetch_job`.",
        reads_rows: true,
        required: &["sql"],
        optional: &["parameters", "dialect"],
    },
    Tool {
        name: "fetch_job",
        description: "Waits for a job, and returns its state, and a page of its rows once it is done.",
        reads_rows: true,
        required: &["job"],
        optional: &["offset", "rows", "wait_seconds"],
    },
    Tool {
        name: "cancel_job",
        description: "Stops a job of yours, and deletes its rows.",
        reads_rows: true,
        required: &["job"],
        optional: &[],
    },
    Tool {
        name: "remember",
        description: "Stores a fact for your later tasks. Only you can recall it. With the `id` of a memory, it \
                      replaces that one.",
        reads_rows: true,
        required: &["text"],
        optional: &["id", "metadata"],
    },
    Tool {
        name: "recall",
        description: "Finds your memories that are most similar to `query`; without it, the latest.",
        reads_rows: true,
        required: &[],
        optional: &["query", "limit"],
    },
    Tool {
        name: "forget",
        description: "Deletes your memory with this `id`, or with `all` every one of them.",
        reads_rows: true,
        required: &[],
        optional: &["id", "all"],
    },
];

impl Tool {
    pub(crate) fn find(name: &str) -> Result<&'static Self> {
        TOOLS.iter().find(|tool| tool.name == name).ok_or_else(|| {
            let known = TOOLS.map(|tool| tool.name).join(", ");
            MeshError::invalid_resource(format!("there is no tool `{name}`: expected one of {known}"))
        })
    }

    /// The JSON Schema of its arguments.
    pub(crate) fn write_schema(&self) -> Map<String, Value> {
        let names = self.required.iter().chain(self.optional);
        let properties: Map<String, Value> =
            names.map(|name| ((*name).to_owned(), describe_argument(self.name, name))).collect();
        let members = [
            ("type", json!("object")),
            ("properties", properties.into()),
            ("required", json!(self.required)),
            ("additionalProperties", json!(false)),
        ];
        members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

fn describe_argument(tool: &str, name: &str) -> Value {
    let text = |description: &str| json!({ "type": "string", "description": description });
    match name {
        "text" if tool == "remember" => text("A few sentences that make sense alone."),
        "id" => text("The name of a memory."),
        "query" => text("What you want to know, in words."),
        "metadata" => json!({ "type": "object", "description": "Returned with the memory, and not searched." }),
        "limit" => json!({ "type": "integer", "minimum": 1, "maximum": RECALLED_MAX }),
        "text" => text("A few words, such as `customer orders`."),
        "table" => text("`source.schema.table`, or the end of that."),
        "join_to" => text("Another table, to which the shortest path of joins is wanted."),
        "sql" => text("One query, with `$1`, `$2` for `parameters`."),
        "cursor" => text("`next_cursor` of the page before, for the same query."),
        "job" => text("The id that `submit_job` has returned."),
        "parameters" => {
            let kinds = ["string", "number", "boolean", "null"].map(|kind| json!({ "type": kind }));
            json!({ "type": "array", "items": { "anyOf": kinds } })
        }
        "dialect" => json!({ "type": "string", "enum": StatementDialect::ALL.map(StatementDialect::name) }),
        "rows" => {
            let description = format!("Most rows to return; {ROWS_DEFAULT} by default. Wide rows make a page shorter.");
            json!({ "type": "integer", "minimum": 1, "maximum": ROWS_MAX, "description": description })
        }
        "offset" => json!({ "type": "integer", "minimum": 0, "description": "`next_offset` of the answer before." }),
        "wait_seconds" => json!({ "type": "integer", "minimum": 0, "maximum": WAIT_SECS_MAX }),
        _ => json!({ "type": "boolean" }),
    }
}
