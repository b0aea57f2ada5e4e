//! What a caller can set for its statements, whatever the protocol: options by name (`greylag.delivery`), `SET` and
//! `SHOW` for them, and claims about itself. Flight SQL and HTTP take them from headers, PostgreSQL from parameters.

mod claims;
mod headers;
mod options;
mod setting;

pub(crate) use claims::{CLAIM_BYTES_MAX, CLAIMS, choice};
pub(crate) use headers::{choice_of, cookie, find_user, header_text, list_headers, with_headers};
pub(crate) use options::{BATCH_ROWS_MAX, listed, set, shown};
pub(crate) use setting::Setting;
