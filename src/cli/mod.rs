//! Layer 5: the command-line interfaces of `kvnode` and `kvsim`.

/// Prints a line to standard output. A closed pipe, as in `kvsim list | head -1`, is not an error: the command must
/// still write its files and return its usual exit code.
macro_rules! say {
    ($($text:tt)*) => {{
        let line = std::format!($($text)*);
        let _closed = std::io::Write::write_fmt(&mut std::io::stdout(), std::format_args!("{line}\n"));
    }};
}

#[cfg(feature = "real")]
pub mod kvnode;
#[cfg(feature = "sim")]
pub mod kvsim;

/// The exit code for a usage error, an invalid configuration or scenario file, or a file that cannot be read or
/// written.
const BAD_INPUT: u8 = 2;
