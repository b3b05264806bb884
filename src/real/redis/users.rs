//! A node's users, with their passwords and rights.

use std::borrow::ToOwned;
use std::fmt;
use std::format;
use std::string::String;
use std::sync::Arc;
use std::vec::Vec;

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::base::bytes::Bytes;
use crate::real::redis::traffic::Count;
use crate::real::redis::word::quoted;

/// The username assumed when a client sends only a password.
pub const DEFAULT: &str = "default";

/// A permission level. Each level includes those listed before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// The permission level of an unauthenticated client, which may run only a few commands, such as `HELLO` and
    /// `AUTH`.
    Greet,
    Read,
    Write,
    /// Permission to reconfigure the cluster and view the configuration.
    Admin,
}

#[derive(Clone, PartialEq, Eq)]
pub struct User {
    pub name: String,
    pub right: Right,
    /// The key prefixes that the user may access. If the list is empty, the user may access all keys.
    pub prefixes: Vec<String>,
    /// The SHA-256 hash of the password.
    pub hash: [u8; 32],
}

/// Redacts the hash, which an attacker could use to crack a weak password.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).field("right", &self.right).finish_non_exhaustive()
    }
}

impl User {
    /// Returns the error for a command that this user is not allowed to run. `command` is in upper case.
    pub fn refusal(&self, command: &str) -> String {
        if self.right == Right::Greet {
            return "NOAUTH Authentication required.".to_owned();
        }
        let command = command.to_ascii_lowercase();
        format!("NOPERM User {} has no permissions to run the '{command}' command", self.name)
    }

    pub fn may_use(&self, key: &[u8]) -> bool {
        self.prefixes.is_empty() || self.prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
    }

    /// Fails if the user is denied access to any of the `keys`.
    pub fn admit<'a>(&self, mut keys: impl Iterator<Item = &'a Bytes>) -> Result<(), String> {
        let Some(key) = keys.find(|key| !self.may_use(key)) else { return Ok(()) };
        Err(format!(
            "NOPERM User {} has no permissions to access the '{}' key: its keys must begin with {}",
            self.name,
            quoted(key),
            self.prefixes.join(" or ")
        ))
    }

    /// Describes the user in `ACL LIST` format, without the password hash.
    fn line(&self) -> String {
        let rights = match self.right {
            Right::Greet => "-@all",
            Right::Read => "+@read",
            Right::Write => "+@read +@write",
            Right::Admin => "+@all",
        };
        format!("user {} on ~{}* &* {rights}", self.name, self.prefixes.join("* ~"))
    }
}

/// Returns the hash to store for a password.
pub fn hash(password: &[u8]) -> [u8; 32] {
    Sha256::digest(password).into()
}

/// A username and password sent by a client.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    pub name: Bytes,
    pub password: Bytes,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login")
    }
}

/// A node's users. If there are none, any client may run any command.
#[derive(Clone, Debug)]
pub struct Users {
    all: Arc<[Arc<User>]>,
    newcomer: Arc<User>,
    /// The number of failed logins.
    pub denied: Arc<Count>,
}

impl Default for Users {
    fn default() -> Users {
        Users::from(Vec::new())
    }
}

impl From<Vec<User>> for Users {
    fn from(users: Vec<User>) -> Users {
        let right = if users.is_empty() { Right::Admin } else { Right::Greet };
        let newcomer = User { name: DEFAULT.to_owned(), right, prefixes: Vec::new(), hash: [0; 32] };
        Users {
            all: users.into_iter().map(Arc::new).collect(),
            newcomer: newcomer.into(),
            denied: Arc::default(),
        }
    }
}

impl Users {
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the initial user for a new connection.
    pub fn newcomer(&self) -> Arc<User> {
        self.newcomer.clone()
    }

    /// Returns the user whose name and password match `login`. The function's running time reveals neither how much of
    /// the password is correct nor whether the user exists.
    pub fn find(&self, login: &Login) -> Result<Arc<User>, String> {
        if self.is_empty() {
            // Silently accepting a password would give the client a false sense of security.
            return Err("ERR AUTH <password> called without any password configured for the default user. \
                        Are you sure your configuration is correct?"
                .to_owned());
        }
        let user = self.all.iter().find(|user| user.name.as_bytes() == &*login.name);
        let expected = user.map_or(&self.newcomer.hash, |user| &user.hash);
        let is_right = bool::from(expected.ct_eq(&hash(&login.password)));
        user.filter(|_| is_right).cloned().ok_or_else(|| {
            self.denied.add(1);
            "WRONGPASS invalid username-password pair or user is disabled.".to_owned()
        })
    }

    /// Returns one line per user, as `ACL LIST` does.
    pub fn lines(&self) -> Vec<String> {
        self.shown().map(User::line).collect()
    }

    pub fn names(&self) -> Vec<String> {
        self.shown().map(|user| user.name.clone()).collect()
    }

    fn shown(&self) -> impl Iterator<Item = &User> {
        let all = if self.is_empty() { core::slice::from_ref(&self.newcomer) } else { &self.all };
        all.iter().map(|user| &**user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_authenticated_by_name_and_password() {
        let user = |name: &str, right| User {
            name: name.into(),
            right,
            prefixes: Vec::new(),
            hash: hash(name.as_bytes()),
        };
        let users = Users::from([user(DEFAULT, Right::Admin), user("reader", Right::Read)].to_vec());
        let find = |name: &str, password: &str| {
            users.find(&Login { name: name.into(), password: password.into() }).map(|user| user.right)
        };
        assert_eq!(find("default", "default"), Ok(Right::Admin));
        assert_eq!(find("reader", "reader"), Ok(Right::Read));
        for (name, password) in [("reader", "default"), ("reader", ""), ("stranger", "reader"), ("", "")] {
            let error = find(name, password).expect_err("the login must fail");
            assert!(error.starts_with("WRONGPASS "), "{error}");
        }
        assert_eq!(users.denied.get(), 4);
        assert_eq!(users.newcomer().refusal("GET"), "NOAUTH Authentication required.");
        assert_eq!(users.lines()[1], "user reader on ~* &* +@read");
        let login = Login { name: DEFAULT.into(), password: "any".into() };
        assert!(
            Users::default().find(&login).expect_err("no users").starts_with("ERR AUTH <password> called")
        );
    }
}
