//! Writes the SQL that says how similar each memory is to a text: by the cosine of their vectors if both have one of
//! the same model, otherwise by the share of the text's words that the memory has.
//!
//! INVARIANT: of the caller's text, only words reach the SQL, in literals, which logs leave out.

/// Further words of a text are ignored.
const WORDS_MAX: usize = 32;
/// Longer words also find those that begin with them.
const EXACT_CHARS_MAX: usize = 3;

#[derive(Clone, Copy)]
pub(super) enum Weights {
    /// A score does not depend on other memories.
    Equal,
    /// Inverse document frequency, as in BM25: words that few memories have count more.
    Rarity,
}

/// A query with the columns of `rows`, but the vector, and `score`.
pub(super) fn write_scores(rows: &str, text: &str, vector: Option<(String, Vec<f32>)>, weights: Weights) -> String {
    let cosine = vector.map_or("CAST(NULL AS double precision)".to_owned(), |(model, numbers)| {
        let (model, count) = (model.replace('\'', "''"), numbers.len());
        let numbers = numbers.iter().map(f32::to_string).collect::<Vec<_>>().join(",");
        format!(
            "CASE WHEN model = '{model}' AND cardinality(embedding) = {count} \
             THEN 1 - cosine_distance(embedding, CAST('{{{numbers}}}' AS real[])) END"
        )
    });
    let (mut hits, mut weighted, mut found, mut all) = (String::new(), String::new(), String::new(), String::new());
    for (at, pattern) in list_patterns(text).iter().enumerate() {
        hits += &format!(", CAST(CASE WHEN text ~* '{pattern}' THEN 1 ELSE 0 END AS double precision) AS hit{at}");
        weighted += &match weights {
            Weights::Equal => format!(", 1 AS weight{at}"),
            Weights::Rarity => format!(", ln((count(*) OVER () + 1) / (sum(hit{at}) OVER () + 0.5)) AS weight{at}"),
        };
        found += &format!(" + hit{at} * weight{at}");
        all += &format!(" + weight{at}");
    }
    format!(
        "SELECT id, text, metadata, created, \
         round(coalesce(cosine, (0{found}) / nullif(0{all}, 0)) * 1e6) / 1e6 AS score \
         FROM (SELECT *{weighted} \
         FROM (SELECT id, text, metadata, created, {cosine} AS cosine{hits} FROM {rows}) AS hits) AS weighted"
    )
}

/// Thai, Lao, Japanese and Chinese have no blanks between words.
fn is_unspaced(character: char) -> bool {
    matches!(character, '\u{e00}'..='\u{eff}' | '\u{3040}'..='\u{9fff}')
}

/// A regular expression for each different word.
fn list_patterns(text: &str) -> Vec<String> {
    let words = text.split(|c: char| !c.is_alphanumeric() || is_unspaced(c)).filter(|word| !word.is_empty());
    let words = words.map(|word| match word.chars().count() > EXACT_CHARS_MAX {
        true => format!(r"\m{}", word.strip_suffix(['s', 'S']).unwrap_or(word)),
        false => format!(r"\m{word}s?\M"),
    });
    let mut patterns: Vec<String> = Vec::new();
    for pattern in words.chain(text.chars().filter(|c| is_unspaced(*c) && c.is_alphanumeric()).map(String::from)) {
        if patterns.len() < WORDS_MAX && !patterns.iter().any(|known| known.eq_ignore_ascii_case(&pattern)) {
            patterns.push(pattern);
        }
    }
    patterns
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};

    use super::*;

    #[test]
    fn a_text_is_cut_into_words() {
        assert_eq!(list_patterns("Invoices, invoice: VAT東京"), [r"\mInvoice", r"\mVATs?\M", "東", "京"]);
    }

    #[test]
    fn no_text_leaves_its_literal_or_pattern() {
        let (mut random, alphabet) = (StdRng::seed_from_u64(1), Vec::from_iter("as'\\\"()[*.$;- \n\0ß東・".chars()));
        for length in 0..500 {
            let patterns = list_patterns(&(0..length).filter_map(|_| alphabet.choose(&mut random)).collect::<String>());
            let mut words = patterns.iter().map(|of| of.trim_start_matches(r"\m").trim_end_matches(r"s?\M"));
            assert!(patterns.len() <= WORDS_MAX && words.all(|word| word.chars().all(char::is_alphanumeric)));
        }
    }
}
