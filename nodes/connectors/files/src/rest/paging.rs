//! Goes through the pages of one listing.
//!
//! INVARIANT: it ends only where the server says so. A short page is no end, since servers cap the size.

use std::{collections::BTreeSet, sync::Arc};

use greylag_protocol::{MeshError, Result};
use reqwest::header::LINK;
use url::Url;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::{
    api::{Api, Reply},
    filters::set_parameter,
    json_path::Document,
    settings::{Paging, TableSettings},
};

pub(super) struct Pager {
    api: Arc<Api>,
    table: Arc<TableSettings>,
    next: Option<Url>,
    pages: usize,
    rows: usize,
    /// Digests of the URLs so far, and of the last page's rows.
    visited: BTreeSet<u128>,
    last_rows: u128,
}

impl Pager {
    pub(super) fn new(api: Arc<Api>, table: Arc<TableSettings>, url: Url) -> Self {
        let url = match &table.paging {
            Paging::Offset { parameter } => set_parameter(url, parameter, "0"),
            Paging::Page { parameter, first } => set_parameter(url, parameter, &first.to_string()),
            _ => url,
        };
        Self { api, table, next: Some(url), pages: 0, rows: 0, visited: BTreeSet::new(), last_rows: 0 }
    }

    /// Passes the objects of the next page to `read`. `None` after the last.
    pub(super) async fn read_page<T>(&mut self, read: impl FnOnce(&[&str]) -> Result<T>) -> Result<Option<T>> {
        let Some(url) = self.next.take() else { return Ok(None) };
        self.pages += 1;
        let outcome = self.fetch_page(url).await.and_then(|reply| self.open_page(&reply, read));
        outcome.map(Some).map_err(|error| MeshError {
            message: format!("page {} of `{}`: {}", self.pages, self.table.name, error.message),
            ..error
        })
    }

    async fn fetch_page(&mut self, url: Url) -> Result<Reply> {
        if self.pages > self.table.pages_max {
            return Err(MeshError::source_refused(
                "there are more pages than `pages_max`; raise it, or request larger pages",
            ));
        }
        if !self.visited.insert(xxh3_128(url.as_str().as_bytes())) {
            return Err(MeshError::source_refused(
                "the server leads back to an earlier page; check `next` and `page_parameter`",
            ));
        }
        self.api.clone().fetch(url).await
    }

    fn open_page<T>(&mut self, reply: &Reply, read: impl FnOnce(&[&str]) -> Result<T>) -> Result<T> {
        let Some(body) = &reply.body else { return read(&[]) };
        let page = Document::parse(body)?;
        let rows = page.list_rows(&self.table.rows).or_else(|| self.table.are_rows_optional.then(Vec::new));
        let rows = rows.ok_or_else(|| {
            MeshError::source_refused("it has nothing at the path `rows`; if that means no rows, set `rows_optional`")
        })?;
        let mut digest = Xxh3::new();
        rows.iter().for_each(|row| digest.update(row.as_bytes()));
        let is_repeated = std::mem::replace(&mut self.last_rows, digest.digest128()) == self.last_rows;
        if is_repeated && matches!(self.table.paging, Paging::Offset { .. } | Paging::Page { .. }) && !rows.is_empty() {
            return Err(MeshError::source_refused("it equals the page before, so the server ignores `page_parameter`"));
        }
        self.rows += rows.len();
        self.next = match self.table.has_more.as_ref().map(|path| page.find_text(path)).as_ref().map(Option::as_deref) {
            None => self.find_next(reply, &page, !rows.is_empty())?,
            Some(Some("false")) => None,
            Some(Some("true")) => {
                let next = self.find_next(reply, &page, true)?;
                Some(next.ok_or_else(|| {
                    MeshError::source_refused("it says that there are more pages, but names none; check `next`")
                })?)
            }
            Some(_) => {
                return Err(MeshError::source_refused("it has neither `true` nor `false` at the path `has_more`"));
            }
        };
        read(&rows)
    }

    fn find_next(&self, reply: &Reply, page: &Document<'_>, may_continue: bool) -> Result<Option<Url>> {
        let set = |parameter: &str, value: String| set_parameter(reply.url.clone(), parameter, &value);
        let link = match &self.table.paging {
            Paging::None => None,
            Paging::Offset { parameter } => return Ok(may_continue.then(|| set(parameter, self.rows.to_string()))),
            Paging::Page { parameter, first } => {
                return Ok(may_continue.then(|| set(parameter, (first + self.pages).to_string())));
            }
            Paging::Cursor { parameter, next } => {
                // Some servers end with an empty page that repeats its cursor.
                let next = page.find_text(next).map(|cursor| set(parameter, cursor));
                return Ok(next.filter(|next| may_continue || *next != reply.url));
            }
            Paging::Link(Some(next)) => page.find_text(next),
            Paging::Link(None) => {
                let mut headers = reply.headers.get_all(LINK).iter();
                headers
                    .find_map(|header| find_next_link(&String::from_utf8_lossy(header.as_bytes())).map(str::to_owned))
            }
        };
        link.map(|link| {
            reply.url.join(&link).map_err(|_| MeshError::source_refused("its link to the next page is not a URL"))
        })
        .transpose()
    }
}

/// The target with the relation `next` in a header `Link` (RFC 8288).
fn find_next_link(mut header: &str) -> Option<&str> {
    loop {
        let (target, rest) = header.split_once('<')?.1.split_once('>')?;
        let parameters = split_unquoted(rest, ',').next()?;
        let mut pairs = split_unquoted(parameters, ';').filter_map(|parameter| parameter.split_once('='));
        let (_, relations) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case("rel")).unwrap_or_default();
        if relations.split(['"', ' ', '\t']).any(|relation| relation.eq_ignore_ascii_case("next")) {
            return Some(target);
        }
        header = &rest[parameters.len()..];
    }
}

fn split_unquoted(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    text.split(move |c| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = is_quoted && !is_escaped && c == '\\';
        c == separator && !is_quoted
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};

    use super::*;

    #[test]
    fn the_next_link_is_found_among_any_others() {
        let noise = ["", "; a", r#"; title="x, <y>; rel=next""#, r#";t="\"; rel=next, \\""#, "; ü=1"];
        let next = ["rel=next", r#" REL = "last Next""#];
        let other = ["rel=prev", r#"rel="next-archive""#, "x=next"];
        let mut random = StdRng::seed_from_u64(33);
        for _ in 0..2_000 {
            let wanted = random.random_range(0..5);
            let mut pick = |all: &[&'static str]| *all.choose(&mut random).unwrap();
            let links = (0..4).map(|at| {
                let relation = pick(if at == wanted { &next } else { &other });
                format!("</{at}?a=1,2;b>{};{relation}{}", pick(&noise), pick(&noise))
            });
            let header = links.collect::<Vec<_>>().join(", ");
            let expected = (wanted < 4).then(|| format!("/{wanted}?a=1,2;b"));
            assert_eq!(find_next_link(&header), expected.as_deref(), "{header}");
        }
    }
}
