//! Layer 5: the command-line interfaces of `kvnode` and `kvsim`.

use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

/// Prints a line to standard output. The command continues after an error, because it must still write its files.
macro_rules! say {
    ($($text:tt)*) => {
        $crate::cli::print_line(&std::format!($($text)*))
    };
}

#[cfg(feature = "real")]
pub mod kvnode;
#[cfg(feature = "sim")]
pub mod kvsim;

/// The exit code for a usage error, an invalid configuration or scenario file, or a file that cannot be read or
/// written.
const BAD_INPUT: u8 = 2;

/// The first error that has cost the command some of its output.
static OUTPUT_ERROR: OnceLock<io::Error> = OnceLock::new();

fn print_line(line: &str) {
    // A closed pipe, as in `kvsim list | head -1`, is not an error.
    if let Err(error) = writeln!(io::stdout(), "{line}")
        && error.kind() != ErrorKind::BrokenPipe
    {
        OUTPUT_ERROR.get_or_init(|| error);
    }
}

/// Returns the exit code for a command that has ended with `code`. A command that has lost output has not succeeded.
fn conclude(program: &str, code: ExitCode) -> ExitCode {
    let Some(error) = OUTPUT_ERROR.get() else { return code };
    // Standard error may go to the same full disk.
    let _lost = writeln!(io::stderr(), "{program}: standard output: {error}");
    if code == ExitCode::SUCCESS { ExitCode::from(BAD_INPUT) } else { code }
}
