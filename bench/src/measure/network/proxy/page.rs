//! A page of HTML that compresses about as well as a shop's list of products.

use std::fmt::Write as _;

const BYTES: usize = 75_000;
const SYLLABLES: [&str; 16] = [
    "ka", "ter", "lo", "min", "sa", "ver", "do", "ri", "pan", "el", "tu", "gor", "ne", "bis", "fa",
    "und",
];

/// The same text in every run.
pub(super) fn html() -> String {
    let mut state = 1_u32;
    let mut random = |bound: u32| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (state >> 8) % bound
    };
    let mut page = "<!doctype html>\n<title>Products</title>\n<ul>\n".to_owned();
    while page.len() < BYTES {
        let mut word =
            || (0..=random(3)).map(|_| SYLLABLES[random(16) as usize]).collect::<String>();
        let words: Vec<_> = (0..14).map(|_| word()).collect();
        let name = words[..2].join(" ");
        let text = words[2..].join(" ");
        let number = random(100_000);
        let price = random(500);
        let _ = writeln!(
            page,
            "<li class=\"product card\"><a href=\"/products/{number}\"><img src=\"/images/{number}.webp\" loading=\"lazy\" \
             alt=\"{name}\"><h2 class=\"title\">{name}</h2></a><p class=\"text muted\">{text}</p><span class=\"price\">{price}.99</span></li>"
        );
    }
    page + "</ul>\n"
}
