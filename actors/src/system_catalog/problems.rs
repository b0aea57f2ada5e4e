//! Declares the table of the mesh's problems.

use super::declaration::declare_table;

declare_table! {
    /// Each row is a [problem](problems.md) that the coordinator of the statement sees now, if the reader may know of
    /// its subject.
    PROBLEMS = "problems";

    struct ProblemsRow {
        /// The kind of problem, such as `node_down` or `contract_breached`.
        kind: String,
        /// How urgent the problem is: `critical`, `warning` or `notice`. A mesh with only notices is healthy.
        severity: &'static str,
        /// The id of the node, or the name of the role, source, table or other resource that the problem is about.
        subject: String,
        /// One line that says what is wrong.
        message: String,
        /// The error behind the problem. It is NULL if there is none, or if the reader does not manage the subject.
        detail: Option<String>,
        /// What to do about the problem.
        remedy: String,
    }
}
