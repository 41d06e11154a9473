//! Compares the lines that stock Docker and our engine print for one case.
//!
//! Every difference needs an excuse, and every excuse needs a difference. An excuse that nothing needs would hide a
//! fault that comes later.

/// Which engine prints the lines that an excuse is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Stock,
    Ours,
    /// Each prints such a line, but not the same one.
    Both,
}

/// An expected difference.
#[derive(Debug, Clone)]
pub(crate) struct Excuse {
    pub(crate) side: Side,
    /// A part of the lines that differ.
    pub(crate) text: String,
    /// Whether the difference may be absent, because it depends on chance, the client or the machine.
    pub(crate) is_optional: bool,
}

impl Excuse {
    fn covers(&self, side: Side, line: &str) -> bool {
        (self.side == side || self.side == Side::Both) && line.contains(&self.text)
    }
}

/// Returns the differences without an excuse, and the excuses without a difference.
pub(crate) fn compare(stock: &[String], ours: &[String], excuses: &[Excuse]) -> Vec<String> {
    let of_stock = Lines::split(stock, ours);
    let of_ours = Lines::split(ours, stock);
    let sides = [(Side::Stock, &of_stock.own), (Side::Ours, &of_ours.own)];
    let mut complaints = Vec::new();
    for (side, lines) in sides {
        for line in lines {
            if !excuses.iter().any(|excuse| excuse.covers(side, line)) {
                complaints.push(format!("only {side:?}: {line}"));
            }
        }
    }
    for excuse in excuses {
        let is_needed_by =
            |(side, lines): (Side, &Vec<&str>)| lines.iter().any(|line| excuse.covers(side, line));
        match (excuse.side, sides.map(is_needed_by)) {
            (_, [false, false]) if excuse.is_optional => {}
            (_, [false, false]) => complaints.push(format!("needless excuse: {}", excuse.text)),
            (Side::Both, [true, false] | [false, true]) => {
                complaints.push(format!("only one engine prints: {}", excuse.text));
            }
            _ => {}
        }
    }
    let mut pairs = of_stock.common.iter().zip(&of_ours.common);
    if let Some((stock, ours)) = pairs.find(|(stock, ours)| stock != ours) {
        complaints.push(format!("another order: Stock has `{stock}` where Ours has `{ours}`"));
    }
    complaints
}

/// One engine's lines, in their order.
struct Lines<'a> {
    /// Those that the other engine prints too.
    common: Vec<&'a str>,
    own: Vec<&'a str>,
}

impl<'a> Lines<'a> {
    fn split(lines: &'a [String], others: &[String]) -> Self {
        let mut unmatched: Vec<&String> = others.iter().collect();
        let mut split = Self { common: Vec::new(), own: Vec::new() };
        for line in lines {
            if let Some(index) = unmatched.iter().position(|other| *other == line) {
                unmatched.remove(index);
                split.common.push(line);
            } else {
                split.own.push(line);
            }
        }
        split
    }
}

#[test]
fn excuses_hide_their_differences_only() {
    let order = "another order: Stock has `a` where Ours has `b`";
    for (stock, ours, side, is_optional, complaints) in [
        ("a", "a mask1", Side::Ours, false, &[][..]),
        ("a mask1", "a mask2", Side::Both, false, &[]),
        ("a", "a", Side::Both, true, &[]),
        ("mask1", "mask2", Side::Ours, false, &["only Stock: mask1"]),
        ("a a", "a mask1", Side::Ours, false, &["only Stock: a"]),
        ("mask1", "mask1", Side::Stock, false, &["needless excuse: mask"]),
        ("a mask1", "a", Side::Both, true, &["only one engine prints: mask"]),
        ("a b", "b a", Side::Both, true, &[order]),
    ] {
        let lines = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let excuse = Excuse { side, text: "mask".to_owned(), is_optional };
        assert_eq!(compare(&lines(stock), &lines(ours), &[excuse]), complaints, "{stock}; {ours}");
    }
}
