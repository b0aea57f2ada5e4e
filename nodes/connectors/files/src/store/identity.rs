//! Finds the identity that a cloud gives to this node, for `credentials: instance`. Pods and tasks learn theirs from
//! variables of the environment. Without any, it is that of the machine.
//!
//! INVARIANT: variables that describe only a part of an identity are an error, and never lead to the machine's own.

use greylag_protocol::{MeshError, Result};
use url::Url;

use super::options::Cloud;

/// Each entry lists the variables of one identity, which must be set together. The first that has any counts.
const AWS_IDENTITIES: [&[&str]; 3] = [
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
];
const AZURE_WORKLOAD: [&str; 3] = ["AZURE_FEDERATED_TOKEN_FILE", "AZURE_CLIENT_ID", "AZURE_TENANT_ID"];
const AWS_DETAILS: [&str; 2] = ["AWS_ROLE_SESSION_NAME", "AWS_ENDPOINT_URL_STS"];
/// `AZURE_CLIENT_ID` alone chooses among the identities of a machine.
const AZURE_DETAILS: [&str; 2] = ["AZURE_CLIENT_ID", "AZURE_AUTHORITY_HOST"];
/// The variables whose values are servers.
const SERVERS: [&str; 3] = ["AWS_ENDPOINT_URL_STS", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AZURE_AUTHORITY_HOST"];
/// The servers that object_store asks unless a variable names another.
const USUAL_SERVERS: [&str; 4] = [
    "http://169.254.169.254",
    "http://169.254.170.2",
    "http://metadata.google.internal",
    "https://login.microsoftonline.com",
];

#[derive(Debug, Default)]
pub(super) struct Identity {
    /// Variables and their values. In lower case, their names are keys of object_store's configuration.
    pub variables: Vec<(&'static str, String)>,
}

impl Identity {
    /// `read` returns the value of a variable.
    pub(super) fn find(cloud: Cloud, read: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let is_set = |name: &&str| read(name).is_some();
        let (required, details): (&[&'static str], &[&'static str]) = match cloud {
            Cloud::S3 => {
                (AWS_IDENTITIES.into_iter().find(|names| names.iter().any(is_set)).unwrap_or(&[]), &AWS_DETAILS)
            }
            Cloud::Azure => (if is_set(&AZURE_WORKLOAD[0]) { &AZURE_WORKLOAD } else { &[] }, &AZURE_DETAILS),
            Cloud::Google => (&[], &[]),
        };
        if let Some(missing) = required.iter().find(|name| !is_set(name)) {
            let given = required.iter().copied().find(is_set).unwrap_or_default();
            return Err(MeshError::invalid_resource(format!(
                "`credentials: instance`: the node has the variable `{given}`, but not `{missing}`"
            )));
        }
        let variables = required.iter().chain(details).filter_map(|name| Some((*name, read(name)?)));
        Ok(Self { variables: variables.collect() })
    }

    /// Returns the servers that may be asked for keys.
    pub(super) fn list_servers(&self, region: &str) -> Vec<url::Origin> {
        let named = self.variables.iter().filter(|(name, _)| SERVERS.contains(name)).map(|(_, value)| value.as_str());
        let regional = format!("https://sts.{region}.amazonaws.com");
        let urls = named.chain(USUAL_SERVERS).chain([regional.as_str()]).filter_map(|url| Url::parse(url).ok());
        urls.map(|url| url.origin()).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use object_store::{aws::AmazonS3ConfigKey, azure::AzureConfigKey};

    use super::*;

    fn find(cloud: Cloud, set: &[&str]) -> Result<Vec<&'static str>> {
        let identity = Identity::find(cloud, |name| set.contains(&name).then(String::new))?;
        Ok(identity.variables.into_iter().map(|(name, _)| name).collect())
    }

    #[test]
    fn a_part_of_an_identity_is_refused() {
        assert_eq!(find(Cloud::S3, &["AWS_ACCESS_KEY_ID"]).unwrap(), [""; 0]);
        for names in AWS_IDENTITIES {
            assert_eq!(find(Cloud::S3, names).unwrap(), names);
        }
        let error = find(Cloud::S3, &["AWS_CONTAINER_CREDENTIALS_FULL_URI"]).unwrap_err();
        assert!(error.message.contains("not `AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE`"), "{error}");
        assert!(find(Cloud::Azure, &AZURE_WORKLOAD[..2]).is_err());
        assert_eq!(find(Cloud::Azure, &["AZURE_CLIENT_ID"]).unwrap(), ["AZURE_CLIENT_ID"]);
    }

    #[test]
    fn the_library_knows_each_variable() {
        for name in AWS_IDENTITIES.concat().iter().chain(&AWS_DETAILS) {
            assert!(name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>().is_ok(), "{name}");
        }
        for name in AZURE_WORKLOAD.iter().chain(&AZURE_DETAILS) {
            assert!(name.to_ascii_lowercase().parse::<AzureConfigKey>().is_ok(), "{name}");
        }
    }
}
