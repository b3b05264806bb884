//! A client group's `operations` key, which lists the group's operations explicitly.

use std::format;
use std::string::String;
use std::vec::Vec;

use schemars::JsonSchema;
use serde::Deserialize;

use super::checked::{Checked, before_end, refuse, value, within};
use super::expect::kind;
use super::faults::Stage;
use super::place::Spanned;
use super::text::As;
use crate::base::bytes::Bytes;
use crate::base::limits::{KEY_MAX, VALUE_DEFAULT_MAX};
use crate::base::sorted::{OrderBy, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::sim::world::operation::Kind;
use crate::sim::world::workload::script::{Carried, Listed};

const LIFETIME_MAX: Duration = Duration::from_secs(3_653 * 86_400);

const CLIENTS_MAX: u32 = 10_000;

/// One listed operation. Its fields have the same names as in a history file.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Operation {
    at: Spanned<As<Duration>>,
    client: Spanned<u32>,
    #[schemars(extend("enum" = Kind::ALL.map(Kind::name)))]
    op: Spanned<String>,
    key: Spanned<String>,
    value: Option<Spanned<String>>,
    bytes: Option<Spanned<u32>>,
    context: Option<Context>,
    expires: Option<Spanned<As<Duration>>>,
    node: Spanned<String>,
    #[serde(default)]
    retries: Vec<Spanned<String>>,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Context {
    Empty,
    Response,
    Write,
}

/// Validates one group's operations and returns a list for each client. `written` contains the values of all puts
/// validated so far.
pub(super) fn check(
    typed: &[Operation],
    stage: &Stage,
    written: &mut SortedSet<Bytes>,
) -> Checked<Vec<Vec<Listed>>> {
    let mut clients: Vec<Vec<Listed>> = Vec::new();
    for operation in typed {
        let listed = listed(operation, stage)?;
        if let (Kind::Put | Kind::KeepTtl | Kind::GetSet, Some(value), Some(spanned)) =
            (listed.kind, &listed.value, &operation.value)
            && !written.insert(value.clone())
        {
            let message = format!("two puts write the same value, {}", spanned.get_ref());
            let allowed = "a different value for each put, because checks identify writes by value";
            return refuse(spanned.span(), message, allowed);
        }
        let client = within("client", &Some(operation.client.clone()), 0, 0, CLIENTS_MAX - 1)? as usize;
        clients.resize_with(clients.len().max(client + 1), Vec::new);
        clients[client].push(listed);
    }
    clients.iter_mut().for_each(|operations| operations.order_by_key(|listed| listed.at));
    Ok(clients)
}

fn listed(operation: &Operation, stage: &Stage) -> Checked<Listed> {
    let at = value(&operation.at);
    if at >= stage.duration {
        let message = format!("this operation starts at {at}, after the run has ended");
        return refuse(operation.at.span(), message, before_end(stage.duration));
    }
    let kind = kind(&operation.op)?;
    let key = operation.key.get_ref().as_str();
    if key.is_empty() || key.len() > KEY_MAX {
        let message = format!("a key cannot be {} bytes long", key.len());
        return refuse(operation.key.span(), message, format!("1 to {KEY_MAX} bytes"));
    }
    if let Some(spanned) = operation.expires.as_ref().filter(|_| !matches!(kind, Kind::Put | Kind::Expire)) {
        return refuse(
            spanned.span(),
            "this operation cannot set an expiry time".into(),
            "a put or an expire",
        );
    }
    if let Some(spanned) = operation.expires.as_ref().filter(|&it| value(it) > LIFETIME_MAX) {
        return refuse(
            spanned.span(),
            "the clocks cannot represent this expiry time".into(),
            "at most ten years",
        );
    }
    Ok(Listed {
        at: Instant::ZERO + at,
        node: stage.node(&operation.node)?,
        retries: operation.retries.iter().map(|node| stage.node(node)).collect::<Checked<_>>()?,
        kind,
        key: Bytes::from(key),
        value: written(operation, kind)?,
        context: match operation.context {
            None => Carried::Nothing,
            Some(Context::Empty) => Carried::Empty,
            Some(Context::Response) => Carried::Response,
            Some(Context::Write) => Carried::Write,
        },
        expires: operation.expires.as_ref().map(value),
    })
}

/// Returns the value that an operation writes, padded with dots to the size specified in the file.
fn written(operation: &Operation, kind: Kind) -> Checked<Option<Bytes>> {
    let name = kind.name();
    let Some(spanned) = &operation.value else {
        return match kind {
            _ if kind.is_edit() && kind.has_operand() => {
                refuse(operation.op.span(), format!("this {name} needs a value"), "a value")
            }
            _ => Ok(None),
        };
    };
    let text = spanned.get_ref();
    match kind {
        _ if !kind.has_operand() => {
            return refuse(spanned.span(), format!("a {name} does not take a value"), "no value");
        }
        _ if !kind.accepts(text.as_bytes()) => {
            let allowed =
                if kind == Kind::Incr { "an integer" } else { "a field and an integer, such as a=1" };
            return refuse(spanned.span(), format!("invalid counter increment {text}"), allowed);
        }
        _ => {}
    }
    let size = within("bytes", &operation.bytes, 0, 1, VALUE_DEFAULT_MAX as u32)? as usize;
    let mut value = text.clone().into_bytes();
    value.resize(size.max(value.len()), b'.');
    if !kind.accepts(&value) {
        return refuse(spanned.span(), "an increment cannot be padded".into(), "no `bytes`");
    }
    Ok(Some(value.into()))
}
