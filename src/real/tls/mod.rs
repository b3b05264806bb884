//! TLS for clients, and for nodes that use certificates instead of a shared secret ([`mutual`]).
//!
//! One port can serve clients with and without TLS, because the first byte of a connection shows whether the client
//! speaks TLS ([`entrance`]). After that, both kinds of connections are read and written in the same way
//! ([`transport`]). The certificates and keys come from PEM files ([`pem`]), which may change ([`renewal`]).

pub mod entrance;
pub mod mutual;
pub mod pem;
pub mod renewal;
pub mod transport;
