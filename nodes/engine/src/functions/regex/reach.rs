//! Finds all offsets of a text at which a part of a regular expression can end, or, backwards, begin.
//!
//! All ways to match advance together, so nothing is tried twice from one set of offsets. `preferred` chooses among them.

use std::{collections::BTreeSet, ops::Range};

use datafusion::common::Result;
use regex_automata::util::look::LookMatcher;
use regex_syntax::hir::ClassUnicode;

use super::tree::{Count, Direction, Kind, Part};
use crate::functions::call::unsupported;

/// Most offsets that are visited for one match. This bounds both time and memory.
const STEPS_MAX: usize = 10_000_000;
/// A run of up to this many letters needs only one allocation.
const USUAL_RUN_LETTERS: usize = 100;

/// Offsets in a text, in ascending order and each once.
pub(super) type Offsets = Vec<usize>;

/// A direction, and the offset at which a walk in it stops.
#[derive(Clone, Copy)]
pub(super) struct Course {
    direction: Direction,
    limit: usize,
}

impl Course {
    pub(super) fn within(span: &Range<usize>, direction: Direction) -> Self {
        let limit = if direction == Direction::Forward { span.end } else { span.start };
        Self { direction, limit }
    }
}

pub(super) struct Walker<'a> {
    text: &'a str,
    steps: usize,
}

impl<'a> Walker<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, steps: 0 }
    }

    /// Lists the offsets of a span's letters, and its end.
    pub(super) fn list_offsets(&mut self, span: &Range<usize>) -> Result<Offsets> {
        self.spend(span.len())?;
        Ok((span.start..=span.end).filter(|at| self.text.is_char_boundary(*at)).collect())
    }

    /// Returns the offsets to which a part leads from any of the given ones.
    pub(super) fn advance(&mut self, part: &Part, mut offsets: Offsets, course: Course) -> Result<Offsets> {
        if offsets.is_empty() {
            return Ok(offsets);
        }
        self.spend(offsets.len())?;
        match &part.kind {
            Kind::Letter(class) => {
                Ok(offsets.into_iter().filter_map(|at| self.pass_letter(class, at, course)).collect())
            }
            Kind::Anchor(look) => {
                offsets.retain(|at| LookMatcher::new().matches(*look, self.text.as_bytes(), *at));
                Ok(offsets)
            }
            Kind::LookAround { inner, direction, is_negated } => {
                let course = Course::within(&(0..self.text.len()), *direction);
                let mut kept = Vec::new();
                for at in offsets {
                    if self.advance(inner, vec![at], course)?.is_empty() == *is_negated {
                        kept.push(at);
                    }
                }
                Ok(kept)
            }
            Kind::Group { inner, .. } => self.advance(inner, offsets, course),
            Kind::Repetition { inner, count } => self.repeat(inner, *count, offsets, course),
            Kind::Sequence(parts) => {
                let pass_part = |offsets: Offsets, part: &Part| self.advance(part, offsets, course);
                match course.direction {
                    Direction::Forward => parts.iter().try_fold(offsets, pass_part),
                    Direction::Backward => parts.iter().try_rfold(offsets, pass_part),
                }
            }
            Kind::Alternatives(branches) => {
                let mut reached = Vec::new();
                for branch in branches {
                    reached.extend(self.advance(branch, offsets.clone(), course)?);
                }
                Ok(order_offsets(reached))
            }
        }
    }

    /// Does what [`Self::advance`] does, for a part that is repeated.
    pub(super) fn repeat(
        &mut self,
        part: &Part,
        count: Count,
        mut offsets: Offsets,
        course: Course,
    ) -> Result<Offsets> {
        for _ in 0..count.min {
            self.spend(1)?;
            offsets = self.advance(part, offsets, course)?;
        }
        match (&part.kind, count.max.map(|max| max - count.min)) {
            (Kind::Letter(class), None) => self.pass_letters(class, offsets, course),
            (_, Some(0)) => Ok(offsets),
            (_, Some(1)) => {
                offsets.extend(self.advance(part, offsets.clone(), course)?);
                Ok(order_offsets(offsets))
            }
            (_, most) => self.repeat_at_most(part, most.unwrap_or(u32::MAX), offsets, course),
        }
    }

    fn repeat_at_most(&mut self, part: &Part, most: u32, mut newest: Offsets, course: Course) -> Result<Offsets> {
        let mut reached: BTreeSet<usize> = newest.iter().copied().collect();
        for _ in 0..most {
            newest = self.advance(part, newest, course)?;
            newest.retain(|at| reached.insert(*at));
            if newest.is_empty() {
                break;
            }
        }
        Ok(reached.into_iter().collect())
    }

    /// Passes any number of letters of a class. Each walk ends where another one begins.
    fn pass_letters(&mut self, class: &ClassUnicode, mut starts: Offsets, course: Course) -> Result<Offsets> {
        if course.direction == Direction::Backward {
            starts.reverse();
        }
        let mut reached = Vec::with_capacity(USUAL_RUN_LETTERS);
        for (index, start) in starts.iter().enumerate() {
            let next_start = starts.get(index + 1);
            let mut next = Some(*start);
            while let Some(at) = next.filter(|at| Some(at) != next_start) {
                self.spend(1)?;
                reached.push(at);
                next = self.pass_letter(class, at, course);
            }
        }
        if course.direction == Direction::Backward {
            reached.reverse();
        }
        Ok(reached)
    }

    #[inline]
    fn pass_letter(&self, class: &ClassUnicode, at: usize, course: Course) -> Option<usize> {
        match course.direction {
            _ if at == course.limit => None,
            Direction::Forward => {
                let letter = self.text[at..].chars().next()?;
                has_letter(class, letter).then(|| at + letter.len_utf8())
            }
            Direction::Backward => {
                let letter = self.text[..at].chars().next_back()?;
                has_letter(class, letter).then(|| at - letter.len_utf8())
            }
        }
    }

    fn spend(&mut self, steps: usize) -> Result<()> {
        self.steps += steps;
        if self.steps > STEPS_MAX {
            return unsupported(format_args!(
                "a regular expression that takes more than {STEPS_MAX} steps for one match"
            ));
        }
        Ok(())
    }
}

fn has_letter(class: &ClassUnicode, letter: char) -> bool {
    let ranges = class.ranges();
    // A class such as `\w` has hundreds of ranges, and ASCII is in the first few.
    let range = match letter.is_ascii() {
        true => ranges.iter().find(|range| range.end() >= letter),
        false => ranges.get(ranges.partition_point(|range| range.end() < letter)),
    };
    range.is_some_and(|range| range.start() <= letter)
}

fn order_offsets(mut offsets: Vec<usize>) -> Offsets {
    offsets.sort();
    offsets.dedup();
    offsets
}
