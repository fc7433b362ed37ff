//! The shebang line of a script or library: `#!lua name=... flags=...`.

use crate::{ErrorText, Flags};

/// The longest shebang. Each of its words is copied.
const LINE_SIZE_MAX: usize = 4096;

/// A parsed shebang and the code after it.
pub(crate) struct Header<'a> {
    pub(crate) engine: &'a str,
    /// The options after the engine name.
    pub(crate) options: Vec<String>,
    /// Starts with the shebang's newline, to preserve line numbers.
    pub(crate) code: &'a [u8],
}

/// Splits off the shebang, if there is one.
pub(crate) fn split(code: &[u8]) -> Option<Result<Header<'_>, ErrorText>> {
    let rest = code.strip_prefix(b"#!")?;
    let Some(end) = rest.iter().take(LINE_SIZE_MAX).position(|byte| *byte == b'\n') else {
        return Some(Err("Invalid script shebang".into()));
    };
    let (line, code) = rest.split_at(end);
    let line = String::from_utf8_lossy(line);
    let mut words = line.split_whitespace().map(|word| word.replace(['"', '\''], ""));
    let is_named = !line.starts_with(char::is_whitespace);
    let first = if is_named { words.next() } else { None };
    let options = words.collect();
    // The engine name follows `#!` directly.
    let size = first.map_or(0, |first| first.len());
    let engine = std::str::from_utf8(&rest[..size.min(end)]).unwrap_or_default();
    Some(Ok(Header { engine, options, code }))
}

/// Returns a script's flags, if it has a shebang, and its code.
pub(crate) fn read_script(body: &[u8]) -> Result<(Option<Flags>, &[u8]), ErrorText> {
    let Some(header) = split(body) else { return Ok((None, body)) };
    let Header { engine, options, code } = header?;
    if engine != "lua" {
        return Err(format!("Unexpected engine in script shebang: #!{engine}").into());
    }
    let mut flags = Flags::default();
    for option in &options {
        let Some(names) = option.strip_prefix("flags=") else {
            return Err(format!("Unknown lua shebang option: {option}").into());
        };
        for name in names.split(',').filter(|name| !name.is_empty()) {
            if !flags.set(name) {
                return Err(format!("Unexpected flag in script shebang: {name}").into());
            }
        }
    }
    Ok((Some(flags), code))
}

/// Returns a library's name and code.
pub(crate) fn read_library(body: &[u8]) -> Result<(String, &[u8]), ErrorText> {
    let header = split(body).ok_or("Missing library metadata")?;
    let Header { engine, options, code } = header.map_err(|_| "Invalid library metadata")?;
    let mut name = None;
    for option in &options {
        let is_name = option.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("name="));
        if !is_name {
            return Err(format!("Invalid metadata value given: {option}").into());
        }
        if name.replace(option[5..].to_owned()).is_some() {
            let text = "Invalid metadata value, name argument was given multiple times";
            return Err(text.into());
        }
    }
    let name = name.ok_or("Library name was not given")?;
    check_name(&name)?;
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(format!("Engine '{engine}' not found").into());
    }
    Ok((name, code))
}

/// Checks the name of a library or a function.
pub(crate) fn check_name(name: &str) -> Result<(), ErrorText> {
    let is_fit = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if name.is_empty() || !name.bytes().all(is_fit) {
        let text = "Library names can only contain letters, numbers, or underscores(_) and must \
                    be at least one character long";
        return Err(text.into());
    }
    Ok(())
}
