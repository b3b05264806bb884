//! Tables of per-node limits, such as page, window, queue and cache sizes. Nodes with different limits can
//! interoperate, because peers accept any value. Each limit has a valid range from which simulations draw values. For
//! example, a simulation in which every queue holds a single entry exercises the code that handles full queues.
//!
//! Limits that must be the same on all nodes are constants, most of which are in [`limits`](crate::base::limits).

use alloc::format;
use alloc::string::String;

/// The definition of a per-node limit: one row in a table of limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Limit {
    /// The name of the limit, as it appears in scenario files.
    pub name: &'static str,
    /// The smallest allowed value.
    pub min: u64,
    pub default: u64,
    /// The largest allowed value.
    pub max: u64,
    /// A description of the limit.
    pub about: &'static str,
}

impl Limit {
    /// Returns whether `value` is within the allowed range.
    pub fn allows(&self, value: u64) -> bool {
        (self.min..=self.max).contains(&value)
    }

    /// Describes the allowed values.
    pub fn allowed(&self) -> String {
        format!("{} to {}", self.min, self.max)
    }
}

/// Declares a struct with one field per limit. Each input row gives the limit's description, name, type, default,
/// minimum and maximum.
macro_rules! chosen_limits {
    (
        $(#[doc = $top:literal])+
        $table:ident:
        $($(#[doc = $doc:literal])+ $name:ident: $type:ty = $default:expr, $min:literal to $max:expr;)+
    ) => {
        $(#[doc = $top])+
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub struct $table {
            $($(#[doc = $doc])+ pub $name: $type,)+
        }

        impl Default for $table {
            fn default() -> $table {
                $table { $($name: $default,)+ }
            }
        }

        impl $table {
            /// All limits in this table.
            pub const ALL: &[$crate::base::chosen::Limit] = &[$($crate::base::chosen::Limit {
                name: stringify!($name),
                min: $min,
                default: $default as u64,
                max: $max as u64,
                about: concat!($($doc),+),
            },)+];

            /// Returns the value of the limit `name`, if it is in this table.
            #[allow(clippy::cast_lossless, reason = "the fields have different widths")]
            pub fn get(&self, name: &str) -> Option<u64> {
                match name {
                    $(stringify!($name) => Some(self.$name as u64),)+
                    _ => None,
                }
            }

            /// Sets the limit `name` to `value`, which must be within the allowed range. Returns false if the table has
            /// no such limit.
            pub fn set(&mut self, name: &str, value: u64) -> bool {
                match name {
                    $(stringify!($name) => self.$name = value as $type,)+
                    _ => return false,
                }
                true
            }
        }
    };
}

pub(crate) use chosen_limits;
