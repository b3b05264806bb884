//! Fits text into a given number of columns.

use std::format;
use std::string::String;
use std::vec::Vec;

/// The width of paragraph titles.
const TITLE: usize = 12;
/// The minimum width of a column of text.
pub const ROOM_MIN: usize = 24;
/// The maximum width of the label in a line that has one.
const LABEL_MAX: usize = 28;

/// Formats `body` to the right of `head`, ending each line with a newline. If that leaves too little room, the body
/// continues below the head. A word that is longer than a line is split.
pub fn beside(head: &str, body: &str, width: usize) -> String {
    let mut used = head.chars().count();
    let indent = if used + ROOM_MIN <= width { used } else { used.min(4) };
    let room = width.saturating_sub(indent).max(1);
    let (mut text, mut gap) = (String::from(head), "");
    for word in body.split_whitespace() {
        for piece in word.chars().collect::<Vec<char>>().chunks(room) {
            if used > indent && used + gap.len() + piece.len() > width {
                text = format!("{}\n{:indent$}", text.trim_end(), "");
                (used, gap) = (indent, "");
            }
            text.push_str(gap);
            text.extend(piece);
            (used, gap) = (used + gap.len() + piece.len(), " ");
        }
    }
    format!("{}\n", text.trim_end())
}

/// Wraps each line that is too long. Its indentation, and any label that two spaces set apart, stay on the left.
pub fn lines(text: &str, width: usize) -> String {
    let wrapped = |line: &str| {
        if line.chars().count() <= width {
            return format!("{line}\n");
        }
        let gap = line.match_indices("  ").map(|(at, _)| at).take_while(|at| *at < LABEL_MAX).last();
        let body = line[gap.unwrap_or_default()..].trim_start();
        beside(&line[..line.len() - body.len()], body, width)
    };
    text.lines().map(wrapped).collect()
}

/// Formats an indented shell command. Lines are continued with backslashes, so that the command can still be copied.
/// Quoted text is never split.
pub fn command(command: &str, width: usize) -> String {
    let mut is_quoted = false;
    let mut is_escaped = false;
    // The shell ignores a continuation in front of any character that is neither quoted nor escaped.
    let mut pieces: Vec<String> = Vec::new();
    for letter in command.chars() {
        match pieces.last_mut().filter(|_| is_quoted || is_escaped) {
            Some(piece) => piece.push(letter),
            None => pieces.push(letter.into()),
        }
        is_quoted ^= letter == '\'' && !is_escaped;
        is_escaped = letter == '\\' && !is_quoted && !is_escaped;
    }
    let length = |text: &str| text.chars().count();
    let words: Vec<&[String]> = pieces.split(|piece| piece == " ").collect();
    let (mut text, mut line) = (String::new(), String::from(" "));
    for (place, word) in words.iter().enumerate() {
        let end = if place + 1 == words.len() { 0 } else { " \\".len() };
        if place > 0 && length(&line) + 1 + length(&word.concat()) + end > width {
            text.push_str(&format!("{line} \\\n"));
            line = "   ".into();
        }
        line.push(' ');
        for piece in *word {
            if !line.trim().is_empty()
                && length(&line) + length(piece) + end.max(1) > width.max(ROOM_MIN)
                && length(&word.concat()) + 4 + end > width
            {
                text.push_str(&format!("{line}\\\n"));
                line.clear();
            }
            line.push_str(piece);
        }
    }
    format!("{text}{line}\n")
}

/// Formats a paragraph with its title in a separate column.
pub fn paragraph(title: &str, body: &str, width: usize) -> String {
    beside(&format!("{title:TITLE$}"), body, width)
}

/// Returns at most `most` lines of the text. An ellipsis marks any omission.
pub fn first_lines(text: &str, most: usize) -> String {
    let Some((end, _)) = text.trim_end().match_indices('\n').nth(most.max(1) - 1) else { return text.into() };
    // The ellipsis replaces the last word so that the line does not grow.
    let kept = text[..end].trim_end_matches(|letter: char| !letter.is_whitespace());
    format!("{kept}…\n")
}

/// Truncates a line that is too long.
pub fn cut(line: &str, width: usize) -> String {
    match line.chars().count() > width {
        true => line.chars().take(width.saturating_sub(1)).chain(['…']).collect(),
        false => line.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_wrapped_command_fits_and_means_the_same_to_the_shell() {
        let line =
            r"echo a-directory/with-a-file-name-that-is-longer-than-a-line.toml --at '3; calm' 'it'\''s'";
        let said = |line: &str| Command::new("sh").args(["-c", line]).output().expect("a shell").stdout;
        for width in [24, 40, 70, 100] {
            let wrapped = command(line, width);
            assert!(wrapped.lines().all(|line| line.len() <= width), "{wrapped}");
            assert_eq!(said(&wrapped), said(line), "{wrapped}");
        }
    }
}
