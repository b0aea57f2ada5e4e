//! Interprets a person's entry in the directory: whether the account is active, and which principal it stands for.

use std::collections::BTreeSet;

use greylag_protocol::{
    MeshError, Result,
    directory::DirectoryConfig,
    principal::{Principal, PrincipalKind, attribute},
};
use ldap3::SearchEntry;

/// The attributes with which Active Directory, OpenLDAP and the 389 Directory Server switch an account off. A bind
/// would notice that too, but sessions and tools have no password to bind with.
pub(super) const STATUS_ATTRIBUTES: [&str; 4] = [ACCOUNT_CONTROL, ACCOUNT_EXPIRES, LOCKED_TIME, ACCOUNT_LOCK];
const ACCOUNT_CONTROL: &str = "userAccountControl";
const ACCOUNT_EXPIRES: &str = "accountExpires";
const LOCKED_TIME: &str = "pwdAccountLockedTime";
const ACCOUNT_LOCK: &str = "nsAccountLock";
/// The flag `ACCOUNTDISABLE` of `userAccountControl`.
const DISABLED: i64 = 2;
/// The `pwdAccountLockedTime` of a lock by an administrator. Other locks end by themselves.
const LOCKED_FOR_GOOD: &str = "000001010000Z";
/// `accountExpires` counts ticks of 100 ns from the year 1601, and is 0 for never.
const TICKS_PER_MS: u64 = 10_000;
const MS_FROM_1601_TO_1970: u64 = 11_644_473_600_000;

pub(super) struct Account {
    pub dn: String,
    /// The id as the directory spells it, whatever the person has typed.
    pub id: String,
    entry: SearchEntry,
}

impl Account {
    /// Returns `None` unless the entry has exactly one id.
    pub(super) fn read(entry: SearchEntry, name_attribute: &str) -> Option<Self> {
        let [id] = list_values(&entry, name_attribute) else { return None };
        Some(Self { dn: entry.dn.clone(), id: id.clone(), entry })
    }

    /// A status that cannot be read counts as switched off.
    pub(super) fn is_active(&self, now_unix_ms: u64) -> bool {
        let values = |name: &str| list_values(&self.entry, name).iter();
        let is_ahead = |ticks: u64| ticks == 0 || ticks / TICKS_PER_MS > now_unix_ms + MS_FROM_1601_TO_1970;
        values(ACCOUNT_CONTROL).all(|flags| flags.parse().is_ok_and(|flags: i64| flags & DISABLED == 0))
            && values(ACCOUNT_EXPIRES).all(|ticks| ticks.parse().is_ok_and(is_ahead))
            && values(LOCKED_TIME).all(|time| time != LOCKED_FOR_GOOD)
            && values(ACCOUNT_LOCK).all(|flag| flag.eq_ignore_ascii_case("false"))
    }

    pub(super) fn into_principal(self, config: &DirectoryConfig, groups: &BTreeSet<String>) -> Result<Principal> {
        let roles: BTreeSet<&String> = groups.iter().filter_map(|group| config.role_map.get(group)).collect();
        let attributes = [
            (attribute::ISSUER.to_owned(), config.name.clone()),
            (attribute::CREDENTIAL.to_owned(), format!("password:{}", config.name)),
        ];
        let mut person = Principal {
            id: self.id,
            kind: PrincipalKind::Person,
            roles: roles.into_iter().cloned().collect(),
            attributes: attributes.into(),
        };
        for group in groups {
            person.join_group(group);
        }
        for (name, source) in &config.attributes {
            let values = list_values(&self.entry, source);
            let is_binary = self.entry.bin_attrs.keys().any(|binary| binary.eq_ignore_ascii_case(source));
            let is_ambiguous = name == attribute::ORGANISATION && values.len() > 1;
            if is_binary || is_ambiguous || !person.set_list(name, values) {
                let message =
                    format!("the values of `{source}` in the account's entry cannot be the attribute `{name}`");
                return Err(MeshError::unauthenticated(message));
            }
        }
        Ok(person)
    }
}

/// Lists the values of an attribute, whose name the server may spell in another case.
pub(super) fn list_values<'a>(entry: &'a SearchEntry, name: &str) -> &'a [String] {
    entry.attrs.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)).map_or(&[], |(_, values)| values)
}
