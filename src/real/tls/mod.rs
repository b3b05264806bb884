//! TLS for clients, and for nodes that use certificates instead of a shared secret ([`mutual`]).
//!
//! A single port can serve both TLS and plaintext clients, because the first byte of a connection shows whether the
//! client speaks TLS ([`entrance`]). Once established, both kinds of connection use the same I/O interface
//! ([`transport`]). Certificates and keys are loaded from PEM files ([`pem`]), which may change at run time
//! ([`renewal`]).

pub mod entrance;
pub mod mutual;
pub mod pem;
pub mod renewal;
pub mod transport;
