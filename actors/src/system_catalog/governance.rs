//! Declares the tables about access control: policies, tags, attributes, credentials, and the access that results.

use super::{column::UnixMs, declaration::declare_table};

declare_table! {
    /// Each row is a stored [policy](governance.md#policies).
    POLICIES = "policies";

    struct PoliciesRow {
        /// The id of the policy.
        id: String,
        /// The version of the policy, which grows with each change.
        version: u64,
        /// The effect of the policy: `permit` or `forbid`. It is NULL if the text cannot be parsed.
        effect: Option<String>,
        /// The mode of the policy: `enforce`, or `warn` or `log` for one that is not enforced. It is NULL if the text
        /// cannot be parsed.
        mode: Option<&'static str>,
        /// The mask that the policy applies, such as `hash` or `partial:1*2`. It is NULL if there is none, or if the
        /// text cannot be parsed.
        mask: Option<String>,
        /// The patterns of the policy's `@tables`, separated by commas. It is NULL if the policy applies to any table,
        /// or if the text cannot be parsed.
        tables: Option<String>,
        /// The principal that last changed the policy, or `foundation` for a policy that the mesh began with.
        changed_by: String,
        /// The time of the last change. It is the start of 1970 for a policy that the mesh began with.
        changed: UnixMs,
        /// The text of the policy in Cedar.
        text: String,
        /// The reason why the policy is invalid for a table, so that it denies everything that it applies to; or a
        /// table, column or tag that it names and that does not exist. It is NULL if nothing is wrong.
        problem: Option<String>,
        /// The organisation that owns the policy. It is NULL if no organisation does.
        organisation: Option<String>,
    }
}

declare_table! {
    /// Each row is one place to which a declared tag applies.
    TAGS = "tags";

    struct TagsRow {
        /// The name of the tag.
        tag: String,
        /// The version of the tag's declaration, which grows with each change.
        version: u64,
        /// The pattern of the tables, as `source.schema.table` with `*` as a wildcard.
        tables: String,
        /// The pattern of the columns, with `*` as a wildcard. It is NULL if the tag applies to the tables themselves.
        columns: Option<String>,
        /// Why the patterns match nothing. It is NULL if they match, or if their source is away.
        problem: Option<String>,
    }
}

declare_table! {
    /// Each row is a declared attribute of principals, which [policies](governance.md#policies) can use.
    ATTRIBUTES = "attributes";

    struct AttributesRow {
        /// The name of the attribute.
        name: String,
        /// The type of the attribute's values: `text`, `integer`, `bool` or `texts`.
        value_type as "type": &'static str,
    }
}

declare_table! {
    /// Each row is an API key. Neither its secret nor the hash of the secret is shown.
    KEYS = "keys";

    struct KeysRow {
        /// The id of the key, which is the middle part of `glk_ID_SECRET`.
        id: String,
        /// The id of the principal that the key authenticates.
        principal: String,
        /// The kind of principal: `person`, `agent` or `service`.
        kind: &'static str,
        /// The principal's organisation. It is NULL if the principal has none.
        organisation: Option<String>,
        /// The principal's roles, separated by commas.
        roles: String,
        /// The principal's attributes other than its organisation, as `name=value`, separated by commas.
        attributes: String,
        /// The uses that the key allows, separated by commas: `query`, `describe`, `manage` or `metrics`.
        scopes: String,
        /// The networks from which the key is accepted, separated by commas. It is empty if any address may use the
        /// key.
        networks: String,
        /// The time at which the key was created.
        created: UnixMs,
        /// The time at which the key expires. It is NULL if the key never does.
        expires: Option<UnixMs>,
        /// The time at which the key was revoked. It is NULL if the key is not revoked.
        revoked: Option<UnixMs>,
        /// The time of the key's last use, to within about an hour. It is NULL if no use has been reported.
        last_used: Option<UnixMs>,
    }
}

declare_table! {
    /// Each row is a bearer token or browser session that the mesh has issued. The token itself is not shown.
    TOKENS = "tokens";

    struct TokensRow {
        /// The id of the token.
        id: String,
        /// The id of the principal that the token authenticates.
        principal: String,
        /// The kind of principal: `person`, `agent` or `service`.
        kind: &'static str,
        /// The principal's organisation. It is NULL if the principal has none.
        organisation: Option<String>,
        /// The principal's roles, separated by commas.
        roles: String,
        /// The principal or node that requested the token, or `sign-in` for a browser session.
        created_by: String,
        /// The time at which the token was issued.
        created: UnixMs,
        /// The time at which the token expires.
        expires: UnixMs,
        /// The time at which the token was revoked. It is NULL if the token is not revoked.
        revoked: Option<UnixMs>,
        /// The time of the token's last use, to within about an hour. It is NULL if no use has been reported.
        last_used: Option<UnixMs>,
    }
}

declare_table! {
    /// Each row says what one principal may select from one table of a source, now and over HTTP. The principals are
    /// those of valid keys and tokens and of the statements in the history, at most 10,000. A token from before
    /// protocol level 10, or with more than 1 KiB of roles, groups and attributes, appears after its first statement.
    /// Only administrators get rows.
    ACCESS = "access";

    struct AccessRow {
        /// The id of the principal.
        principal: String,
        /// The kind of principal: `person`, `agent` or `service`.
        kind: &'static str,
        /// The principal's organisation. It is NULL if the principal has none.
        organisation: Option<String>,
        /// The principal's roles, separated by commas.
        roles: String,
        /// The principal's attributes as a JSON object.
        attributes: String,
        /// The place where the principal was found: `key`, `statement` or `token`. The mesh does not store all
        /// attributes of a token, so its holder's access may differ.
        known_from: &'static str,
        /// The name of the table's source.
        source: String,
        /// The table's schema within its source.
        schema: String,
        /// The name of the table.
        table: String,
        /// True if the principal may select from the table.
        permitted: bool,
        /// The reason why access is denied. It is NULL if access is permitted.
        reason: Option<String>,
        /// The condition by which policies limit the principal's rows. It is NULL if there is none, or if access is
        /// denied. Memories are private without a policy, so that limit is not shown here.
        row_filter: Option<String>,
        /// The masked columns as `column: mask`, separated by commas.
        masks: String,
        /// The columns that are hidden from the principal, separated by commas.
        hidden: String,
        /// The ids of the policies that determined the decision, separated by commas.
        policies: String,
    }
}
