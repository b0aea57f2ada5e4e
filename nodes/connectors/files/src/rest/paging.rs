//! Goes through the pages of one listing.
//!
//! INVARIANT: it ends only where the server says so. A short page is no end, since servers cap the size, and
//! neither is one whose items have no rows.

use std::{cmp::Ordering, collections::BTreeSet, sync::Arc};

use greylag_protocol::{MeshError, Result};
use reqwest::header::LINK;
use serde_json::Value;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::{
    json_path::Selector,
    page::{Page, join_lines},
    settings::{Next, PageSettings, Paging, TableSettings},
    signs::{find_continuation, find_total, find_undeclared_paging, is_set},
};
use crate::web::{ATTEMPTS_MAX, Api, Call, Reply, read_header, write_text};

pub(super) struct Pager {
    api: Arc<Api>,
    table: Arc<TableSettings>,
    next: Option<Call>,
    /// The last page has said that another follows.
    is_promised: bool,
    pages: usize,
    items: usize,
    /// Digests of the calls so far, and of the last page's items.
    visited: BTreeSet<u128>,
    last_items: u128,
    /// The first page was a list.
    began_with_list: bool,
    /// The number of all items as the first page has stated it. Later pages may count rows that were added meanwhile.
    first_total: Option<usize>,
}

fn refuse<T>(message: impl Into<String>) -> Result<T> {
    Err(MeshError::source_refused(message))
}

impl Pager {
    pub(super) fn new(api: Arc<Api>, table: Arc<TableSettings>, call: Call) -> Self {
        let call = match &table.pages.paging {
            Paging::Offset { parameter, first } | Paging::Page { parameter, first } => {
                call.with_parameter(parameter, (*first).into())
            }
            _ => call,
        };
        Self {
            api,
            table,
            next: Some(call),
            is_promised: false,
            pages: 0,
            items: 0,
            visited: BTreeSet::new(),
            last_items: 0,
            began_with_list: false,
            first_total: None,
        }
    }

    /// Passes the objects of the next page to `read`. `None` after the last.
    pub(super) async fn read_page<T>(&mut self, read: impl FnOnce(&[&str]) -> Result<T>) -> Result<Option<T>> {
        let Some(call) = self.next.take() else { return Ok(None) };
        self.pages += 1;
        let outcome = self.fetch_page(call).await.and_then(|reply| self.open_page(&reply, read));
        outcome.map(Some).map_err(|error| MeshError {
            message: format!("page {} of `{}`: {}", self.pages, self.table.name, error.message),
            ..error
        })
    }

    async fn fetch_page(&mut self, call: Call) -> Result<Reply> {
        if self.pages > self.table.pages.pages_max {
            return refuse("there are more pages than `pages_max`; raise it, or request larger pages");
        }
        if !self.visited.insert(xxh3_128(format!("{} {:?}", call.url, call.body).as_bytes())) {
            return refuse("the server leads back to an earlier page; check `next` and `page_parameter`");
        }
        self.api.clone().fetch(call).await
    }

    /// Returns whether a reply has a page. A refusal is GL3003: a sub-query that began again would only be refused again.
    fn check_status(&self, reply: &Reply) -> Result<bool> {
        let status = reply.status;
        match status.as_u16() {
            200 | 201 | 203 | 206 => Ok(true),
            _ if reply.is_transient => refuse(format!("the server answers {status}, after {ATTEMPTS_MAX} attempts")),
            code if code == 204 || Some(code) == self.table.pages.empty_status => match self.is_promised {
                true => refuse(format!("the server answers {status}, although it has announced this page")),
                false => Ok(false),
            },
            401 | 403 => refuse(format!("the server answers {status}; check the source's credentials")),
            404 => refuse(format!("the server answers {status}; check the table's `path`, or set `empty_status: 404`")),
            _ => refuse(format!("the server answers {status}; check the table's `path` and `filters`")),
        }
    }

    fn open_page<T>(&mut self, reply: &Reply, read: impl FnOnce(&[&str]) -> Result<T>) -> Result<T> {
        if !self.check_status(reply)? {
            self.check_total(None)?;
            return read(&[]);
        }
        let json = join_lines(&reply.body, &self.table.pages);
        let page = Page::parse(&json, &self.table.pages)?;
        if self.pages == 1 {
            self.began_with_list = page.document.value.is_array();
            self.first_total = self.read_total(reply, &page);
        } else if self.began_with_list && !page.document.value.is_array() && is_set(&page.document.value) {
            return refuse("it is no list, unlike the first page; the server may be reporting an error");
        }
        self.count_items(&page.items)?;
        let says_more = self.read_more(&page)?;
        self.is_promised = says_more == Some(true);
        self.next = match says_more {
            Some(false) => None,
            Some(true) => match self.find_next(reply, &page, true)? {
                None => return refuse("it says that there are more pages, but names none; check `paging` and `next`"),
                next => next,
            },
            None => self.find_next(reply, &page, !page.items.is_empty())?,
        };
        if says_more.is_none() && self.next.is_none() {
            self.check_end(reply, &page)?;
        } else if self.next.is_none() && self.table.pages.total_pages.is_some() {
            // The number of pages does not show that the first one has been missed.
            self.check_total(self.read_total(reply, &page))?;
        }
        read(&page.rows.iter().map(AsRef::as_ref).collect::<Vec<&str>>())
    }

    fn count_items(&mut self, items: &[&str]) -> Result<()> {
        let mut digest = Xxh3::new();
        items.iter().for_each(|item| digest.update(item.as_bytes()));
        let is_repeated = std::mem::replace(&mut self.last_items, digest.digest128()) == self.last_items;
        if is_repeated
            && matches!(self.table.pages.paging, Paging::Offset { .. } | Paging::Page { .. })
            && !items.is_empty()
        {
            return refuse(
                "it equals the page before, so the server ignores `page_parameter`; if it repeats only its last page, \
                 set `total_pages`, `total` or `has_more`",
            );
        }
        self.items += items.len();
        Ok(())
    }

    /// Returns whether more pages follow, if the table has an option that finds this in a page.
    fn read_more(&self, page: &Page<'_>) -> Result<Option<bool>> {
        let PageSettings { has_more, total, total_pages, .. } = &self.table.pages;
        let read_text = |path: &Selector| page.document.find_text(path).unwrap_or_default();
        let read_count = |path: &Selector, key: &str| {
            read_text(path).parse::<usize>().or_else(|_| refuse(format!("it has no whole number at the path `{key}`")))
        };
        Ok(Some(match (has_more, total_pages, total) {
            (Some(path), ..) => read_text(path)
                .parse()
                .or_else(|_| refuse("it has neither `true` nor `false` at the path `has_more`"))?,
            (_, Some(path), _) => self.pages < read_count(path, "total_pages")?,
            (.., Some(path)) => return self.compare_with_total(read_count(path, "total")?, page),
            _ => return Ok(None),
        }))
    }

    /// Returns whether more pages follow. That is left to the paging if the server counts only for its first page.
    fn compare_with_total(&self, total: usize, page: &Page<'_>) -> Result<Option<bool>> {
        match self.items.cmp(&total) {
            Ordering::Less if page.items.is_empty() => refuse("it is empty, although `total` announces more items"),
            Ordering::Less => Ok(Some(true)),
            Ordering::Equal => Ok(Some(false)),
            Ordering::Greater if Some(self.items) <= self.first_total => Ok(None),
            Ordering::Greater => {
                refuse("more items have come than `total` states, so pages may overlap; check it and `first_offset`")
            }
        }
    }

    /// Returns the part of a page that may be about paging. The keys of a page that is itself the row are data.
    fn find_envelope<'a>(&self, page: &'a Page<'_>) -> &'a Value {
        if self.table.pages.rows.is_root() { &Value::Null } else { &page.document.value }
    }

    /// Returns the number of all items, if a page states it.
    fn read_total(&self, reply: &Reply, page: &Page<'_>) -> Option<usize> {
        match &self.table.pages {
            PageSettings { total: Some(path), .. } => page.document.find_text(path)?.parse().ok(),
            PageSettings { heeds_usual_totals: false, .. } | PageSettings { paging: Paging::None, .. } => None,
            _ => find_total(self.find_envelope(page), &reply.headers),
        }
    }

    /// Fails at the end of the pages if they have had fewer items than both the first and the last one state.
    fn check_total(&self, last_total: Option<usize>) -> Result<()> {
        let Some(first_total) = self.first_total else { return Ok(()) };
        let total = last_total.filter(|total| *total > 0).map_or(first_total, |total| total.min(first_total));
        if self.items >= total {
            return Ok(());
        }
        refuse(format!(
            "the pages end after {} items, but the server announces a total of {total}; check `paging`, `next` and \
             `first_page`, or set `total: none` if that is an estimate",
            self.items
        ))
    }

    /// Fails if a page that would be the last shows a usual sign of another.
    fn check_end(&self, reply: &Reply, page: &Page<'_>) -> Result<()> {
        let PageSettings { paging, is_paging_declared, .. } = &self.table.pages;
        if matches!(paging, Paging::None) {
            return Ok(());
        }
        let envelope = self.find_envelope(page);
        let link = read_link_header(reply).map(|_| "Link");
        let sign = match (is_paging_declared, page.items.is_empty()) {
            // A declared paging ends with an empty page, which some servers give a link or a cursor all the same.
            (true, true) => None,
            (false, _) if self.pages == 1 => {
                find_continuation(envelope, &reply.headers).or(find_undeclared_paging(envelope))
            }
            _ => find_continuation(envelope, &reply.headers).or(link),
        };
        match sign {
            None => self.check_total(self.read_total(reply, page)),
            Some(key) => refuse(format!(
                "it announces more rows in `{key}`, but the options name no further page; set `paging` and `next`, or \
                 `paging: none` for one page alone"
            )),
        }
    }

    fn find_next(&self, reply: &Reply, page: &Page<'_>, may_continue: bool) -> Result<Option<Call>> {
        let set = |parameter: &str, value: Value| reply.call.clone().with_parameter(parameter, value);
        let link = match &self.table.pages.paging {
            Paging::None => None,
            Paging::Offset { parameter, first } => {
                return Ok(may_continue.then(|| set(parameter, (first + self.items).into())));
            }
            Paging::Page { parameter, first } => {
                return Ok(may_continue.then(|| set(parameter, (first + self.pages).into())));
            }
            Paging::Cursor { parameter, next } => {
                // Some servers end with an empty page that repeats its cursor.
                let next = read_next(next, reply, page).map(|cursor| set(parameter, cursor));
                return Ok(next.filter(|next| may_continue || *next != reply.call));
            }
            Paging::Link(Some(next)) => read_next(next, reply, page).as_ref().map(write_text),
            Paging::Link(None) => read_link_header(reply),
        };
        let Some(link) = link else { return Ok(None) };
        let url = reply.call.url.join(&link).or_else(|_| refuse("its link to the next page is not a URL"))?;
        Ok(Some(Call { url, ..reply.call.clone() }))
    }
}

/// Returns the link or cursor of a reply. A whole number stays one, and so does a list or an object for a body. Any other
/// value keeps its digits as a string.
fn read_next(place: &Next, reply: &Reply, page: &Page<'_>) -> Option<Value> {
    match place {
        Next::Header(name) => {
            read_header(&reply.headers, name.as_str()).filter(|text| !text.is_empty()).map(Value::from)
        }
        Next::Body(path) => match page.document.find_value(path)? {
            number if number.is_i64() || number.is_u64() => Some(number.clone()),
            nested if reply.call.has_body_parameters && (nested.is_array() || nested.is_object()) => {
                is_set(nested).then(|| nested.clone())
            }
            _ => page.document.find_text(path).map(Value::from),
        },
    }
}

fn read_link_header(reply: &Reply) -> Option<String> {
    let mut headers = reply.headers.get_all(LINK).iter();
    headers.find_map(|header| find_next_link(&String::from_utf8_lossy(header.as_bytes())).map(str::to_owned))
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
