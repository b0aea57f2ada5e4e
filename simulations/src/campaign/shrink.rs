//! Delta debugging: leaves faults out for as long as the run still fails.

/// Runs that one shrinking may take.
const TRIALS_MAX: usize = 40;

/// Unless the trials run out, no single item can be left out of the result.
pub async fn shrink_list<T: Clone>(
    mut kept: Vec<T>,
    mut still_fails: impl AsyncFnMut(&[T]) -> anyhow::Result<bool>,
) -> anyhow::Result<Vec<T>> {
    let (mut chunk, mut at, mut has_shrunk) = (kept.len().div_ceil(2), 0, false);
    for _ in 0..TRIALS_MAX {
        if at >= kept.len() {
            if kept.is_empty() || (chunk == 1 && !has_shrunk) {
                break;
            }
            (chunk, at, has_shrunk) = (chunk.div_ceil(2), 0, false);
        }
        let rest = [&kept[..at], &kept[(at + chunk).min(kept.len())..]].concat();
        if still_fails(&rest).await? {
            (kept, has_shrunk) = (rest, true);
        } else {
            at += chunk;
        }
    }
    Ok(kept)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn exactly_the_necessary_items_are_kept() {
        for mask in 0..1u32 << 8 {
            let necessary: Vec<u32> = (0..8).filter(|item| mask >> item & 1 == 1).collect();
            let fails = async |items: &[u32]| Ok(necessary.iter().all(|item| items.contains(item)));
            assert_eq!(shrink_list((0..8).collect(), fails).await.unwrap(), necessary);
        }
    }
}
