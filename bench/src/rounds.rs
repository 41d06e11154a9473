//! Rounds that take turns, so that a change in the machine's speed affects everything that is compared alike.

use anyhow::Result;

use crate::interrupt;

/// Measures each of several subjects once in every round, after one round to warm up. Each round begins with another
/// subject. Returns the values of each subject.
pub(crate) fn interleave<P>(
    subjects: &[P],
    rounds: usize,
    mut measure: impl FnMut(&P) -> Result<f64>,
) -> Result<Vec<Vec<f64>>> {
    let mut values = vec![Vec::new(); subjects.len()];
    for round in 0..=rounds {
        for index in (0..subjects.len()).map(|step| (round + step) % subjects.len()) {
            interrupt::check()?;
            let value = measure(&subjects[index])?;
            values[index].extend((round > 0).then_some(value));
        }
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::interleave;

    #[test]
    fn subjects_take_turns_to_begin_and_the_first_round_does_not_count() {
        let mut order = String::new();
        let values = interleave(&['a', 'b'], 2, |subject| {
            order.push(*subject);
            Ok(order.len() as f64)
        });
        assert_eq!(order, "abbaab");
        assert_eq!(values.unwrap(), [[4.0, 5.0], [3.0, 6.0]]);
    }
}
