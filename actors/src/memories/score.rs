//! Writes the SQL that scores how similar each memory is to a text. If both have an embedding of the same model, the
//! score is their cosine similarity. Otherwise it is the weighted share of the text's words that the memory contains.
//!
//! INVARIANT: only the words of the caller's text reach the SQL, and only inside literals, which logs leave out.

/// Most distinct words of a text that are searched for. Further words are ignored.
const WORDS_MAX: usize = 32;
/// Longest word that has to match as a whole. A longer word also matches the words that begin with it.
const EXACT_CHARS_MAX: usize = 3;

/// The vector that a model has computed for a text.
pub(super) struct Embedding {
    pub model: String,
    pub vector: Vec<f32>,
}

/// How much each word counts in a score.
#[derive(Clone, Copy)]
pub(super) enum Weights {
    /// All words count the same, so a score does not depend on other memories.
    Equal,
    /// Words that few memories contain count more. This is the inverse document frequency, as in BM25.
    Rarity,
}

/// Writes a query with the columns id, text, metadata, created and score. `rows` is the SQL that follows `FROM`.
///
/// The innermost query marks which words each memory contains, the next one weighs the words, and the outermost one
/// computes the score.
pub(super) fn write_scores(rows: &str, text: &str, embedding: Option<Embedding>, weights: Weights) -> String {
    let cosine = write_cosine(embedding);
    let mut hit_columns = String::new();
    let mut weight_columns = String::new();
    let mut found_weight = String::new();
    let mut total_weight = String::new();
    for (word, pattern) in list_patterns(text).iter().enumerate() {
        hit_columns +=
            &format!(", CAST(CASE WHEN text ~* '{pattern}' THEN 1 ELSE 0 END AS double precision) AS hit{word}");
        weight_columns += &match weights {
            Weights::Equal => format!(", 1 AS weight{word}"),
            Weights::Rarity => format!(", ln((count(*) OVER () + 1) / (sum(hit{word}) OVER () + 0.5)) AS weight{word}"),
        };
        found_weight += &format!(" + hit{word} * weight{word}");
        total_weight += &format!(" + weight{word}");
    }
    let hits = format!("SELECT id, text, metadata, created, {cosine} AS cosine{hit_columns} FROM {rows}");
    let weighted = format!("SELECT *{weight_columns} FROM ({hits}) AS hits");
    let score = format!("round(coalesce(cosine, (0{found_weight}) / nullif(0{total_weight}, 0)) * 1e6) / 1e6");
    format!("SELECT id, text, metadata, created, {score} AS score FROM ({weighted}) AS weighted")
}

/// Writes the expression for a memory's cosine similarity. It is NULL if the two embeddings cannot be compared.
fn write_cosine(embedding: Option<Embedding>) -> String {
    let Some(Embedding { model, vector }) = embedding else { return "CAST(NULL AS double precision)".to_owned() };
    let model = model.replace('\'', "''");
    let dimensions = vector.len();
    let numbers = vector.iter().map(f32::to_string).collect::<Vec<_>>().join(",");
    format!(
        "CASE WHEN model = '{model}' AND cardinality(embedding) = {dimensions} \
         THEN 1 - cosine_distance(embedding, CAST('{{{numbers}}}' AS real[])) END"
    )
}

/// Returns a regular expression for each distinct word. In scripts without spaces, each character counts as a word.
fn list_patterns(text: &str) -> Vec<String> {
    let words = text.split(|c: char| !c.is_alphanumeric() || is_unspaced(c)).filter(|word| !word.is_empty());
    let characters = text.chars().filter(|c| is_unspaced(*c) && c.is_alphanumeric());
    let mut patterns: Vec<String> = Vec::new();
    for pattern in words.map(write_word_pattern).chain(characters.map(String::from)) {
        if patterns.len() < WORDS_MAX && !patterns.iter().any(|known| known.eq_ignore_ascii_case(&pattern)) {
            patterns.push(pattern);
        }
    }
    patterns
}

/// Writes a pattern that also matches the English plural. `\m` and `\M` match the start and the end of a word.
fn write_word_pattern(word: &str) -> String {
    if word.chars().count() <= EXACT_CHARS_MAX {
        return format!(r"\m{word}s?\M");
    }
    let singular = word.strip_suffix(['s', 'S']).unwrap_or(word);
    format!(r"\m{singular}")
}

/// Returns whether a character is Thai, Lao, Japanese or Chinese. These scripts have no spaces between words.
fn is_unspaced(character: char) -> bool {
    matches!(character, '\u{e00}'..='\u{eff}' | '\u{3040}'..='\u{9fff}')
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
        let mut random = StdRng::seed_from_u64(1);
        let alphabet = Vec::from_iter("as'\\\"()[*.$;- \n\0ß東・".chars());
        for length in 0..500 {
            let patterns = list_patterns(&(0..length).filter_map(|_| alphabet.choose(&mut random)).collect::<String>());
            let mut words = patterns.iter().map(|pattern| pattern.trim_start_matches(r"\m").trim_end_matches(r"s?\M"));
            assert!(patterns.len() <= WORDS_MAX && words.all(|word| word.chars().all(char::is_alphanumeric)));
        }
    }
}
