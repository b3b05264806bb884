//! [`Surplus`]: determines what this node may do with data in slots that it does not own.

use crate::base::codec::{Decode, Encode};

/// Whether the other replicas are known to have the data that this node stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Surplus {
    #[default]
    Known,
    Unknown,
    /// The cluster has removed this node without fetching its data.
    GivenUp,
}
