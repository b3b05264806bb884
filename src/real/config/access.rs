//! Reads the settings that control who may connect to a node.
//!
//! A confidential value can be given inline, in a separate file (`"file:/run/secrets/kvnode"`), or in an environment
//! variable (`"env:KVNODE_SECRET"`).

use std::borrow::ToOwned;
use std::collections::BTreeMap;
use std::format;
use std::net::SocketAddr;
use std::ops::Range;
use std::string::String;
use std::vec::Vec;
use std::{env, fs};

use serde::Deserialize;
use toml::Spanned;

use crate::file::Problem;
use crate::real::config::field::{self, Field, refuse};
use crate::real::hex;
use crate::real::peers::secret::{Secret, Secrets};
use crate::real::redis::users::{DEFAULT, Right, User, Users, hash};

/// Reads this node's primary secret and the secondary secret, which the node accepts during rotation.
pub fn secrets(first: &Option<Field>, second: &Option<Field>) -> Result<Secrets, Problem> {
    if let (None, Some(second)) = (first, second) {
        return Err(Problem::at(
            second.span(),
            "`second_secret` is set, but `secret` is not",
            "`secret = …`",
        ));
    }
    let fields = [("secret", first), ("second_secret", second)].into_iter();
    let given = fields.filter_map(|(name, field)| field.as_ref().map(|field| secret(name, field)));
    given.collect::<Result<Vec<_>, _>>().map(Secrets::from)
}

fn secret(name: &str, field: &Field) -> Result<Secret, Problem> {
    Secret::parse(&confidential(field)?)
        .ok_or_else(|| wrong(name, "64 hexadecimal digits; `kvnode secret` prints a new secret"))
}

/// A user's settings: a table in `[users]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    password: Field,
    rights: Field,
    prefixes: Option<Spanned<Vec<Field>>>,
}

/// Reads the users. `password` belongs to the `default` user, which may run any command.
pub fn users(password: &Option<Field>, entries: &BTreeMap<Spanned<String>, Entry>) -> Result<Users, Problem> {
    let mut users = Vec::new();
    if let Some(field) = password {
        users.push(User {
            name: DEFAULT.to_owned(),
            right: Right::Admin,
            prefixes: Vec::new(),
            hash: password_hash("password", field)?,
        });
    }
    for (name, entry) in entries {
        let text = name.get_ref();
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Problem::at(
                name.span(),
                "this username is not allowed",
                "letters, digits and punctuation",
            ));
        }
        if text == DEFAULT && password.is_some() {
            let allowed = "either `password` or this table";
            return Err(Problem::at(name.span(), "the user `default` has two passwords", allowed));
        }
        let right = match entry.rights.get_ref().as_str() {
            Some("read") => Right::Read,
            Some("write") => Right::Write,
            Some("admin") => Right::Admin,
            _ => return refuse(&entry.rights, "read, write (includes read) or admin (includes everything)"),
        };
        let hash = password_hash(&format!("users.{text}.password"), &entry.password)?;
        users.push(User { name: text.clone(), right, prefixes: prefixes(entry, right)?, hash });
    }
    Ok(users.into())
}

fn prefixes(entry: &Entry, right: Right) -> Result<Vec<String>, Problem> {
    let Some(list) = &entry.prefixes else { return Ok(Vec::new()) };
    if right == Right::Admin {
        let message = "admins cannot be restricted to prefixes, because they can back up all keys";
        return Err(Problem::at(list.span(), message, "read or write rights, or no `prefixes`"));
    }
    if list.get_ref().is_empty() {
        return Err(Problem::at(
            list.span(),
            "the list is empty",
            "at least one prefix; omit `prefixes` to allow all keys",
        ));
    }
    list.get_ref().iter().map(field::name).collect()
}

/// Returns the hash of the password in `field`. The field may instead contain the hash itself, prefixed with `sha256:`.
fn password_hash(name: &str, field: &Field) -> Result<[u8; 32], Problem> {
    let text = confidential(field)?;
    match text.strip_prefix("sha256:") {
        Some(digits) => match hex::parse(digits) {
            // A shell prints this hash if the variable with the password is not set.
            Some(given) if given == hash(b"") => Err(wrong(name, "the hash of a password that is not empty")),
            given => given.ok_or_else(|| wrong(name, "64 hexadecimal digits after sha256:")),
        },
        None if text.is_empty() => Err(wrong(name, "at least one character")),
        None => Ok(hash(text.as_bytes())),
    }
}

/// Returns an error if other machines can reach `address` and the port is unprotected. `guard` names the setting that
/// would protect the port.
pub fn guard(
    guard: &str,
    is_guarded: bool,
    address: SocketAddr,
    place: Option<Range<usize>>,
) -> Result<(), Problem> {
    if is_guarded || address.ip().to_canonical().is_loopback() {
        return Ok(());
    }
    let message = format!("without a `{guard}`, anyone who can reach {address} can use this port");
    let port = address.port();
    let allowed =
        format!("set `{guard}`, listen on 127.0.0.1:{port}, or set `insecure = true` on a trusted network");
    Err(Problem { span: place, message, allowed: Some(allowed) })
}

/// Returns the confidential value that `field` contains or refers to.
fn confidential(field: &Field) -> Result<String, Problem> {
    let wrong = || Problem::at(field.span(), "the value is not a string", "a quoted string");
    let text = field.get_ref().as_str().ok_or_else(wrong)?;
    let found = match text.split_once(':') {
        Some(("file", path)) => {
            fs::read_to_string(path).map_err(|error| format!("cannot read {path}: {error}"))
        }
        Some(("env", name)) => env::var(name).map_err(|error| format!("{name}: {error}")),
        _ => Ok(text.to_owned()),
    };
    match found {
        Ok(text) => Ok(text.trim_end_matches(['\r', '\n']).to_owned()),
        Err(error) => {
            Err(Problem::at(field.span(), error, "a file or an environment variable that this node can read"))
        }
    }
}

/// Returns the error for an invalid confidential value. The error omits the position, because the report would
/// otherwise quote the line containing the value, and reports often end up in logs.
fn wrong(name: &str, allowed: &str) -> Problem {
    Problem {
        span: None,
        message: format!("the value of `{name}` is not valid"),
        allowed: Some(allowed.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::config::{NodeConfig, Overrides, read};
    use crate::real::redis::users::Login;

    const MINIMAL: &str = "cluster = 'c'\ndata = 'd'\nclient = '127.0.0.1:1'\npeer = '127.0.0.1:2'\n";

    fn config(more: &str) -> Result<NodeConfig, Problem> {
        read(&format!("{MINIMAL}{more}"), &Overrides::default())
    }

    #[test]
    fn a_password_in_place_of_a_user_table_is_not_shown() {
        for more in [
            "users.x = 'hünter'",
            "[users]\nx = 'hünter'",
            "users = { x = 'hünter', y = 'hünter' }",
            "users = ['x:hünter']",
            "users = 'x:hünter'",
        ] {
            let shown = config(more).expect_err(more).render("node.toml", &format!("{MINIMAL}{more}"));
            assert!(shown.contains("allowed: a table") && !shown.contains("nter"), "{shown}");
        }
    }

    #[test]
    fn a_password_on_a_line_of_its_own_is_not_shown() {
        for more in ["password =\n'hünter'", "password = \"\"\"\nhünter\nhünter\\q\n\"\"\""] {
            let shown = config(more).expect_err(more).render("node.toml", &format!("{MINIMAL}{more}"));
            assert!(shown.contains("***") && !shown.contains("nter"), "{shown}");
        }
        let more = "password = '''\nx'''\nzone = 7";
        assert!(
            config(more)
                .expect_err(more)
                .render("node.toml", &format!("{MINIMAL}{more}"))
                .contains("zone = 7")
        );
    }

    #[test]
    fn the_hash_of_an_empty_password_is_refused() {
        let line = |last| {
            format!(
                "password = 'sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b85{last}'"
            )
        };
        assert_eq!([5, 6].map(|last| config(&line(last)).is_ok()), [false, true]);
    }

    #[test]
    fn a_secret_can_be_set_inline_or_read_from_a_file() {
        let [one, two] = [0, 1].map(|_| Secret::random().expect("random numbers are available"));
        let path = env::temp_dir().join(format!("kvnode-secret-{}", std::process::id()));
        fs::write(&path, format!("{}\n", two.text())).expect("the file is writable");
        let text = format!("secret = '{}'\nsecond_secret = 'file:{}'", one.text(), path.display());
        let accepted = config(&text).expect("both secrets are valid").trust.secrets;
        fs::remove_file(&path).expect("the file exists");
        assert_eq!(accepted.all(), [one, two]);
        let missing = config(&text).expect_err("the file was deleted");
        assert!(missing.message.contains("cannot read ") && missing.span.is_some(), "{missing:?}");
        let unset = config("secret = 'env:KVNODE_UNSET'").expect_err("the variable is not set");
        assert_eq!(unset.message, "KVNODE_UNSET: environment variable not found");
        assert!(
            config(&format!(
                "second_secret = '{}'",
                Secret::random().expect("random numbers are available").text()
            ))
            .is_err()
        );
    }

    #[test]
    fn users_are_read_with_their_passwords_and_rights() {
        let hashed = format!("sha256:{}", hex::print(&hash(b"secret")));
        let text = format!("password = '{hashed}'\n[users.reader]\npassword = 'r'\nrights = 'read'");
        let users = config(&text).expect("both users are valid").users;
        assert_eq!(users.names(), ["default", "reader"]);
        let find = |name: &str, password: &str| {
            users.find(&Login { name: name.into(), password: password.into() }).map(|user| user.right)
        };
        assert_eq!((find("default", "secret"), find("reader", "r")), (Ok(Right::Admin), Ok(Right::Read)));
        assert!(find("default", &hashed).is_err(), "the hash should not be accepted as the password");
        for (wrong, said) in [
            ("password = ''", "the value of `password` is not valid"),
            ("password = 'sha256:12'", "the value of `password` is not valid"),
            ("[users.'a b']\npassword = 'p'\nrights = 'read'", "this username is not allowed"),
            ("[users.a]\npassword = 'p'\nrights = 'all'", "\"all\" is not allowed here"),
            (
                "password = 'p'\n[users.default]\npassword = 'p'\nrights = 'read'",
                "the user `default` has two passwords",
            ),
        ] {
            assert_eq!(config(wrong).expect_err(wrong).message, said);
        }
    }

    #[test]
    fn a_port_exposed_to_other_machines_must_be_protected() {
        let peer = MINIMAL.replace("127.0.0.1:2", "10.0.0.5:2");
        let client = MINIMAL.replace("127.0.0.1:1", "0.0.0.0:1").replace("127.0.0.1:2", "[::1]:2");
        let secret = Secret::random().expect("random numbers are available").text();
        for (text, guard, place) in [
            (&peer, format!("secret = '{secret}'"), "'10.0.0.5:2'"),
            (&client, "password = 'p'".to_owned(), "'0.0.0.0:1'"),
        ] {
            let problem = read(text, &Overrides::default()).expect_err("the port is not protected");
            assert_eq!(&text[problem.span.expect("the error has a location")], place);
            let name = guard.split(' ').next().expect("the setting has a name");
            assert!(problem.allowed.expect("the error suggests a fix").contains(&format!("set `{name}`")));
            for more in [guard.as_str(), "insecure = true"] {
                read(&format!("{text}{more}"), &Overrides::default()).expect(more);
            }
            assert!(read(&format!("{text}insecure = false"), &Overrides::default()).is_err());
        }
        let over = Overrides { client: "0.0.0.0:1".parse().ok(), ..Overrides::default() };
        assert_eq!(read(MINIMAL, &over).expect_err("the port is not protected").span, None);
    }

    #[test]
    fn errors_and_debug_output_never_reveal_a_secret() {
        let text = format!("{MINIMAL}secret = 'hunter2'");
        let report =
            config("secret = 'hunter2'").expect_err("the secret is too short").render("node.toml", &text);
        assert!(report.contains("`secret`") && report.contains("kvnode secret"), "{report}");
        assert!(!report.contains("hunter2"), "{report}");
        let secret = Secret::random().expect("random numbers are available").text();
        let config = config(&format!("secret = '{secret}'")).expect("the secret is valid");
        assert!(!format!("{config:?}").contains(&secret));
    }
}
