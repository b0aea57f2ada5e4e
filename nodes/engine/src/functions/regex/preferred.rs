//! Chooses the match that PostgreSQL chooses. Rust's engines agree with it about where a match begins, but then take the
//! first way that succeeds: `a|ab` finds `a` in `ab`, and `.*?\d+` finds all of `x12`, where PostgreSQL finds `ab` and `x1`.
//!
//! The whole match has the length that the pattern prefers. Its parts then share it, and earlier ones choose first.

use std::ops::Range;

use datafusion::common::{Result, internal_err};

use super::{
    reach::{Course, Offsets, Walker},
    tree::{
        Count,
        Direction::{Backward, Forward},
        Kind, Part, Preference, Tree,
    },
};

/// Where the whole match and each group stand in a text.
pub(super) type Groups = Vec<Option<Range<usize>>>;

/// Returns the preferred one of the matches that begin where `found` does.
pub(super) fn choose_match(tree: &Tree, text: &str, found: Range<usize>) -> Result<Groups> {
    let mut choice = Choice { walker: Walker::new(text), groups: vec![None; tree.groups] };
    let end = match tree.root.preference {
        Some(Preference::Shortest) => choice.list_ends(&tree.root, &found)?.first().copied(),
        _ if found.end == text.len() => Some(found.end),
        _ => choice.list_ends(&tree.root, &(found.start..text.len()))?.last().copied(),
    };
    let whole = found.start..require_offset(end)?;
    choice.groups[0] = Some(whole.clone());
    choice.assign(&tree.root, whole)?;
    Ok(choice.groups)
}

/// Finds the preferred match from an offset on, without Rust's engines. One walk back from all ends finds all starts.
pub(super) fn find_by_walking(tree: &Tree, text: &str, from: usize) -> Result<Option<Groups>> {
    let mut walker = Walker::new(text);
    let span = from..text.len();
    let everywhere = walker.list_offsets(&span)?;
    let starts = walker.advance(&tree.root, everywhere, Course::within(&span, Backward))?;
    let Some(&start) = starts.first() else { return Ok(None) };
    let ends = walker.advance(&tree.root, vec![start], Course::within(&span, Forward))?;
    let end = require_offset(choose_end(&tree.root, ends.into_iter()))?;
    choose_match(tree, text, start..end).map(Some)
}

struct Choice<'a> {
    walker: Walker<'a>,
    groups: Groups,
}

impl Choice<'_> {
    /// Returns the offsets within a span at which a part can end that begins with the span.
    fn list_ends(&mut self, part: &Part, span: &Range<usize>) -> Result<Offsets> {
        self.walker.advance(part, vec![span.start], Course::within(span, Forward))
    }

    /// Sets the groups of a part, which matches the whole span.
    fn assign(&mut self, part: &Part, span: Range<usize>) -> Result<()> {
        match &part.kind {
            _ if !part.has_groups => Ok(()),
            Kind::Letter(_) | Kind::Anchor(_) | Kind::LookAround { .. } => Ok(()),
            Kind::Group { inner, number } => {
                self.groups[*number] = Some(span.clone());
                self.assign(inner, span)
            }
            Kind::Sequence(parts) => self.assign_sequence(parts, span),
            Kind::Alternatives(branches) => self.assign_first_fitting(branches, span),
            Kind::Repetition { inner, count } if count.min == 0 => self.assign_optional(inner, *count, span),
            // Only the last round sets groups. The rounds before it choose their length together.
            Kind::Repetition { inner, count } => {
                let forward = Course::within(&span, Forward);
                let ends = self.walker.repeat(inner, count.less_one(), vec![span.start], forward)?;
                let starts = self.walker.advance(inner, vec![span.end], Course::within(&span, Backward))?;
                self.assign(inner, choose_border(part, &ends, &starts)?..span.end)
            }
        }
    }

    fn assign_first_fitting(&mut self, parts: &[Part], span: Range<usize>) -> Result<()> {
        for part in parts {
            if self.list_ends(part, &span)?.last() == Some(&span.end) {
                return self.assign(part, span);
            }
        }
        Ok(())
    }

    fn assign_sequence(&mut self, parts: &[Part], span: Range<usize>) -> Result<()> {
        let ends = match self.share_freely(parts, span.clone())? {
            Some(ends) => ends,
            None => self.share_leaving_room(parts, span.clone())?,
        };
        let mut start = span.start;
        for (part, end) in parts.iter().zip(ends) {
            self.assign(part, start..end)?;
            start = end;
        }
        Ok(())
    }

    /// Returns the ends of the parts if each can take the length that it prefers. That is usual, and needs one walk.
    fn share_freely(&mut self, parts: &[Part], mut span: Range<usize>) -> Result<Option<Vec<usize>>> {
        let mut ends = Vec::with_capacity(parts.len());
        for part in parts {
            let possible = self.list_ends(part, &span)?;
            let Some(end) = choose_end(part, possible.into_iter()) else { return Ok(None) };
            ends.push(end);
            span.start = end;
        }
        Ok(span.is_empty().then_some(ends))
    }

    /// Returns the ends of the parts, each of which leaves a rest that the following ones can match.
    fn share_leaving_room(&mut self, parts: &[Part], mut span: Range<usize>) -> Result<Vec<usize>> {
        let mut rests: Vec<Offsets> = Vec::with_capacity(parts.len());
        let mut starts = vec![span.end];
        for part in parts.iter().skip(1).rev() {
            rests.push(starts.clone());
            starts = self.walker.advance(part, starts, Course::within(&span, Backward))?;
        }
        rests.push(starts);
        let mut ends = Vec::with_capacity(parts.len());
        for (part, starts) in parts.iter().zip(rests.iter().rev()) {
            span.start = choose_border(part, &self.list_ends(part, &span)?, starts)?;
            ends.push(span.start);
        }
        Ok(ends)
    }

    /// In a repetition that may be left out, each round chooses its own length, and the last one sets the groups.
    fn assign_optional(&mut self, part: &Part, mut count: Count, mut span: Range<usize>) -> Result<()> {
        if span.is_empty() {
            return match part.preference {
                Some(Preference::Shortest) => Ok(()),
                _ => self.assign_first_fitting(std::slice::from_ref(part), span),
            };
        }
        if count.max == Some(1) {
            return self.assign(part, span);
        }
        let mut starts = Vec::new();
        loop {
            count = count.less_one();
            if starts.is_empty() || count.max.is_some() {
                starts = self.walker.repeat(part, count, vec![span.end], Course::within(&span, Backward))?;
            }
            let mut ends = self.list_ends(part, &span)?;
            ends.retain(|end| *end > span.start);
            let border = choose_border(part, &ends, &starts)?;
            if border == span.end {
                return self.assign(part, span);
            }
            span.start = border;
        }
    }
}

/// Returns the end that a part prefers, of those at which the rest can start.
fn choose_border(part: &Part, ends: &[usize], starts: &[usize]) -> Result<usize> {
    let borders = ends.iter().copied().filter(|end| starts.binary_search(end).is_ok());
    require_offset(choose_end(part, borders))
}

fn choose_end(part: &Part, mut ends: impl DoubleEndedIterator<Item = usize>) -> Option<usize> {
    if part.preference == Some(Preference::Shortest) { ends.next() } else { ends.next_back() }
}

fn require_offset(offset: Option<usize>) -> Result<usize> {
    offset.map_or_else(|| internal_err!("the parts of a regular expression do not fit its match"), Ok)
}
