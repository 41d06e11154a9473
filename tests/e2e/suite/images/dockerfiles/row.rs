//! Reads the rows of a table of Dockerfiles.

/// A build and its result.
#[derive(Debug, Default)]
pub(super) struct Row {
    pub(super) title: String,
    /// Stock Docker 20.10 lacks the feature, or differs from today's Docker.
    pub(super) is_ours_only: bool,
    /// It keeps the context of the previous row, and is compared with that row's image.
    pub(super) continues: bool,
    /// Shell commands that change the context.
    pub(super) script: String,
    pub(super) flags: Vec<String>,
    /// Empty for that of the previous row.
    pub(super) dockerfile: String,
    pub(super) expected: String,
}

pub(super) fn parse(table: &str) -> Vec<Row> {
    let mut rows = Vec::<Row>::new();
    let mut is_result = false;
    for line in table.lines().filter(|line| !line.is_empty()) {
        if let Some((sign @ ("===" | "+++"), title)) = line.split_once(' ') {
            let continues = sign == "+++";
            let first = rows.last().filter(|_| continues);
            rows.push(Row {
                title: first.map_or(title.to_owned(), |row| {
                    format!("{} / {title}", row.title.split(" / ").next().unwrap_or_default())
                }),
                is_ours_only: title.ends_with("(ours only)")
                    || first.is_some_and(|it| it.is_ours_only),
                continues,
                ..Row::default()
            });
            is_result = false;
            continue;
        }
        let row = rows.last_mut().expect("a table starts with a title");
        match line.split_once(' ') {
            _ if line == "---" => is_result = true,
            _ if is_result => row.expected.extend([line, "\n"]),
            Some(("$", command)) => row.script.extend([command, "\n"]),
            Some((">", flags)) => row.flags.extend(flags.split(' ').map(str::to_owned)),
            _ => row.dockerfile.extend([line, "\n"]),
        }
    }
    rows
}
