//! Draws pairs of bars as SVG. Each pair has its own scale, which starts at zero.

use super::Comparison;

const WIDTH: usize = 720;
const MARGIN: usize = 16;
const TITLE_HEIGHT: usize = 44;
const PAIR_HEIGHT: usize = 62;
/// Where the bars start, and the length of the longer one.
const BAR_LEFT: f64 = 56.0;
const BAR_LENGTH: f64 = 560.0;

pub(super) fn draw(comparisons: &[Comparison]) -> String {
    let height = TITLE_HEIGHT + comparisons.len() * PAIR_HEIGHT + MARGIN / 2;
    let pairs: String = comparisons.iter().enumerate().map(|(index, it)| pair(index, it)).collect();
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="12" fill="#1f2328">
<rect width="100%" height="100%" rx="6" fill="#fff"/>
<text x="{MARGIN}" y="26" font-size="15" font-weight="bold">Shorter is better; each pair has its own scale</text>
{pairs}</svg>
"##
    )
}

fn pair(index: usize, Comparison { caption, ours, docker, ratio }: &Comparison) -> String {
    let top = TITLE_HEIGHT + index * PAIR_HEIGHT;
    let longer = ratio.max(1.0);
    let ours = bar(19, "swarm", "#0969da", ratio / longer, ours);
    let docker = bar(36, "Docker", "#afb8c1", 1.0 / longer, docker);
    format!(
        r#"<g transform="translate({MARGIN} {top})">
<text y="12" font-size="14">{caption}</text>
{ours}
{docker}
</g>
"#
    )
}

fn bar(top: usize, side: &str, colour: &str, share: f64, value: &str) -> String {
    let length = share * BAR_LENGTH;
    let baseline = top + 11;
    let label = BAR_LEFT + length + 6.0;
    format!(
        r#"<text y="{baseline}">{side}</text>
<rect x="{BAR_LEFT}" y="{top}" width="{length:.0}" height="14" fill="{colour}"/>
<text x="{label:.0}" y="{baseline}">{value}</text>"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bars_are_in_proportion_whichever_is_longer() {
        for (ratio, ours, docker) in [(0.25, 140, 560), (2.0, 560, 280)] {
            let svg = draw(&[Comparison {
                caption: "",
                ours: String::new(),
                docker: String::new(),
                ratio,
            }]);
            assert!(svg.contains(&format!(r#"y="19" width="{ours}""#)), "{svg}");
            assert!(svg.contains(&format!(r#"y="36" width="{docker}""#)), "{svg}");
        }
    }
}
