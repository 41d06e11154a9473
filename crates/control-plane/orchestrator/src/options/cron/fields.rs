//! Checks each field of a schedule, for errors that name the field. The library that parses schedules accepts some that
//! make no sense, such as a step that is longer than its range.

/// A field and its valid values.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Field {
    name: &'static str,
    least: u16,
    most: u16,
    /// Names for the values, starting with `least`.
    names: &'static [&'static str],
    /// Characters that mark days which depend on the month.
    modifiers: &'static [char],
}

const MONTHS: &[&str] =
    &["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
const DAYS: &[&str] = &["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
static FIELDS: [Field; 6] = [
    Field { name: "second", least: 0, most: 59, names: &[], modifiers: &[] },
    Field { name: "minute", least: 0, most: 59, names: &[], modifiers: &[] },
    Field { name: "hour", least: 0, most: 23, names: &[], modifiers: &[] },
    Field { name: "day of month", least: 1, most: 31, names: &[], modifiers: &['L', 'W', '?'] },
    Field { name: "month", least: 1, most: 12, names: MONTHS, modifiers: &[] },
    Field { name: "day of week", least: 0, most: 7, names: DAYS, modifiers: &['L', '#', '?'] },
];
const ALIASES: [&str; 7] =
    ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly"];
/// The expected format of a schedule.
pub(super) const EXPECTED: &str = "expected five fields (minute, hour, day of month, month, day of week), six with \
     seconds in front, or @hourly, @daily, @weekly, @monthly or @yearly";

/// A schedule that lists every second, minute, hour and day as numbers is shorter than this.
const LENGTH_MAX: usize = 1024;

/// What is wrong with a schedule.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ScheduleError {
    #[error("has {0} characters; at most {LENGTH_MAX} are allowed")]
    TooLong(usize),
    #[error("unknown name; {EXPECTED}")]
    UnknownAlias,
    #[error("has {} field{}; {EXPECTED}", .0, if *.0 == 1 { "" } else { "s" })]
    FieldCount(usize),
    #[error("the {} \"{text}\" {problem}; expected {}", field.name, field.expected())]
    Field { field: &'static Field, text: String, problem: ItemError },
}

/// What is wrong with an item in the list of a field.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ItemError {
    #[error("has an empty list item")]
    Empty,
    #[error("has the step \"{0}\", which is not a number above 0")]
    InvalidStep(String),
    #[error("has a step without a range")]
    StepWithoutRange,
    #[error("has the step {0}, which is larger than its range")]
    StepTooLarge(u16),
    #[error("has a range that runs backwards")]
    Backwards,
    #[error("has {0}, which is out of range")]
    OutOfRange(u16),
    #[error("has the invalid value \"{0}\"")]
    InvalidValue(String),
}

/// Limits the length of a schedule, because leaders parse it repeatedly.
pub(super) fn check_length(expression: &str) -> Result<(), ScheduleError> {
    match expression.len() {
        0..=LENGTH_MAX => Ok(()),
        length => Err(ScheduleError::TooLong(length)),
    }
}

/// Finds errors in an expression that can be detected field by field.
pub(super) fn check(expression: &str) -> Result<(), ScheduleError> {
    let trimmed = expression.trim();
    if ALIASES.iter().any(|alias| alias.eq_ignore_ascii_case(trimmed)) {
        return Ok(());
    }
    let parts: Vec<String> = trimmed.split_whitespace().map(str::to_uppercase).collect();
    let fields = match parts.len() {
        5 => &FIELDS[1..],
        6 => &FIELDS[..],
        _ if trimmed.starts_with('@') => return Err(ScheduleError::UnknownAlias),
        count => return Err(ScheduleError::FieldCount(count)),
    };
    fields.iter().zip(&parts).try_for_each(|(field, text)| field.check(text))
}

impl Field {
    fn check(&'static self, text: &str) -> Result<(), ScheduleError> {
        // A leading `+` means that both the day of the month and the day of the week must match.
        let list = if self.modifiers.contains(&'#') { text.trim_prefix('+') } else { text };
        let checked = list.split(',').try_for_each(|item| self.check_item(item));
        checked.map_err(|problem| ScheduleError::Field {
            field: self,
            text: text.to_owned(),
            problem,
        })
    }

    fn expected(&self) -> String {
        let Self { least, most, names, .. } = self;
        let named =
            names.first().map_or(String::new(), |first| format!(", a name such as {first}"));
        format!(
            "a number from {least} to {most}{named}, a range (1-5), a step (*/5), a list of these (1,3), or *"
        )
    }

    fn check_item(&self, item: &str) -> Result<(), ItemError> {
        if item.is_empty() {
            return Err(ItemError::Empty);
        }
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(step)),
            None => (item, None),
        };
        let step = match step {
            None => None,
            Some(step) => match step.parse::<u16>() {
                Ok(step) if step > 0 => Some(step),
                _ => return Err(ItemError::InvalidStep(step.to_owned())),
            },
        };
        if step.is_some() && range != "*" && !range.contains('-') {
            return Err(ItemError::StepWithoutRange);
        }
        let is_too_long = |from: u16, to: u16| match step.filter(|step| *step > to - from + 1) {
            Some(step) => Err(ItemError::StepTooLarge(step)),
            None => Ok(()),
        };
        match range.split_once('-') {
            // Sunday is both 0 and 7.
            _ if range == "*" && self.names == DAYS => is_too_long(1, self.most),
            _ if range == "*" => is_too_long(self.least, self.most),
            _ if step.is_none() && self.is_modified(range) => Ok(()),
            Some((from, to)) => {
                let from = self.value(from)?;
                let to = self.value(to)?;
                // A range of days may end with Sunday.
                let to = if to == 0 && self.names == DAYS { 7 } else { to };
                if from > to {
                    return Err(ItemError::Backwards);
                }
                is_too_long(from, to)
            }
            None => self.value(range).map(|_| ()),
        }
    }

    /// Whether this is a day that depends on the month, such as `L`, `15W` or `FRI#2`. The library checks the details.
    fn is_modified(&self, item: &str) -> bool {
        let day = item.split(self.modifiers).next().unwrap_or_default();
        item.contains(self.modifiers) && (day.is_empty() || self.value(day).is_ok())
    }

    fn value(&self, text: &str) -> Result<u16, ItemError> {
        if let Some(at) = self.names.iter().position(|name| *name == text) {
            return Ok(self.least + u16::try_from(at).unwrap_or_default());
        }
        let number = text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()));
        match number {
            Some(number) if (self.least..=self.most).contains(&number) => Ok(number),
            Some(number) => Err(ItemError::OutOfRange(number)),
            None => Err(ItemError::InvalidValue(text.to_owned())),
        }
    }
}
