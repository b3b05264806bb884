//! Fits text into a given number of columns.

use std::format;
use std::string::String;

/// The width of paragraph titles.
const TITLE: usize = 12;
/// The minimum text width. Narrower text would be harder to read than overlong lines.
const ROOM_MIN: usize = 24;

/// Formats `body` to the right of `head`, ending each line with a newline.
pub fn beside(head: &str, body: &str, width: usize) -> String {
    let indent = head.chars().count();
    let room = width.saturating_sub(indent).max(ROOM_MIN);
    let (mut text, mut used) = (String::from(head), 0);
    for word in body.split_whitespace() {
        let length = word.chars().count();
        if used > 0 && used + 1 + length > room {
            text.push_str(&format!("\n{:indent$}", ""));
            used = 0;
        } else if used > 0 {
            text.push(' ');
            used += 1;
        }
        text.push_str(word);
        used += length;
    }
    format!("{}\n", text.trim_end())
}

/// Formats a paragraph with its title in a separate column.
pub fn paragraph(title: &str, body: &str, width: usize) -> String {
    beside(&format!("{title:TITLE$}"), body, width)
}

/// Returns at most `most` lines of the text. An ellipsis marks any omission.
pub fn first_lines(text: &str, most: usize) -> String {
    let Some((end, _)) = text.trim_end().match_indices('\n').nth(most.max(1) - 1) else { return text.into() };
    // The ellipsis replaces the last word so that the line does not grow.
    format!("{} …\n", text[..end].rsplit_once(' ').map_or("", |(kept, _)| kept))
}

/// Truncates a line that is too long.
pub fn cut(line: &str, width: usize) -> String {
    match line.chars().count() > width {
        true => line.chars().take(width.saturating_sub(1)).chain(['…']).collect(),
        false => line.into(),
    }
}
