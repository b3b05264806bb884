//! Exchanges frames with other nodes over TCP. Each node sends frames on outgoing connections ([`link`]) and receives
//! them on incoming ones ([`peer`]).
//!
//! If the cluster has a [`secret`], the two ends of a connection first prove that they know it ([`greeting`]) and then
//! encrypt all frames ([`record`]). Alternatively, the nodes use TLS with certificates ([`trust`]).

pub mod greeting;
pub mod link;
pub mod names;
pub mod peer;
pub mod record;
pub mod refusals;
pub mod secret;
pub mod trust;
