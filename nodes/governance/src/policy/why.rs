//! Explains a decision: what each policy says about a question, from the same evaluations as the decision.

use greylag_protocol::{
    Result,
    admin::{PolicyWord, WordOutcome},
    messages::control::{Action, TableName},
};

use super::{
    catalog::TableFacts,
    engine::{PolicyEngine, Question, TableEvaluations},
    evaluation::{Evaluation, Outcome, deed},
};

impl PolicyEngine {
    /// What the policies say about each table of the question, in order; about the mesh if it has no tables. An unknown
    /// table is an error.
    pub fn words(&self, question: &Question<'_>) -> Result<Vec<(TableName, Vec<PolicyWord>)>> {
        let found = self.evaluations(question)?;
        Ok(found.iter().map(|table| (table.rules.facts.name.clone(), self.words_of(question, table))).collect())
    }

    fn words_of(&self, question: &Question<'_>, found: &TableEvaluations<'_>) -> Vec<PolicyWord> {
        let about_rows = match question.action {
            Action::Select | Action::Explain => "rows",
            Action::Describe => "the table",
            Action::Manage if question.referenced.is_empty() => "the mesh",
            Action::Manage => "the table",
        };
        let table = &found.rules.facts;
        let mut words: Vec<PolicyWord> =
            found.rows.iter().filter_map(|f| self.word(table, f, about_rows.to_owned())).collect();
        words.extend(
            found.explain.iter().flatten().filter_map(|f| self.word(table, f, "explaining the table".to_owned())),
        );
        for (column, evaluations) in &found.columns {
            for word in evaluations.iter().filter_map(|f| self.word(table, f, format!("column {column}"))) {
                let same = |w: &&mut PolicyWord| {
                    w.policy == word.policy && w.outcome == word.outcome && w.about.starts_with("column")
                };
                match words.iter_mut().find(same) {
                    Some(known) => {
                        let columns = known.about.trim_start_matches("columns ").trim_start_matches("column ");
                        known.about = format!("columns {columns}, {column}");
                    }
                    None => words.push(word),
                }
            }
        }
        words.sort_by(|a, b| (&a.policy, &a.about).cmp(&(&b.policy, &b.about)));
        words
    }

    fn word(&self, table: &TableFacts, evaluation: &Evaluation, about: String) -> Option<PolicyWord> {
        let policy = self.policies().get(evaluation.policy)?;
        Some(PolicyWord {
            policy: policy.id.clone(),
            mode: policy.mode.as_str().to_owned(),
            deed: deed(policy).to_owned(),
            about,
            outcome: said(table, &evaluation.outcome),
        })
    }
}

fn said(table: &TableFacts, outcome: &Outcome) -> WordOutcome {
    match outcome {
        Outcome::OfOthers => WordOutcome::OfOthers,
        Outcome::Holds => WordOutcome::Holds,
        Outcome::Fails => WordOutcome::Fails,
        Outcome::Errs => WordOutcome::Errs,
        Outcome::Depends { when, residual } => {
            // The placeholder for any row becomes `resource`, as policies write it.
            let residual = residual.replace("Row::\"row\"", "resource");
            WordOutcome::Depends { filter: when.to_filter(table), residual }
        }
        Outcome::Unusable(why) => WordOutcome::Unusable(why.clone()),
    }
}

#[cfg(test)]
#[path = "why_test.rs"]
mod tests;
