//! Settings for a process that runs several members (`members = N`), each on its own thread.

use std::format;
use std::net::SocketAddr;
use std::path::Path;
use std::string::ToString;

use super::field::{Field, name, refuse, whole};
use crate::base::id::Address;
use crate::file::Problem;
use crate::member::gossip::Join;
use crate::node::config::Config;
use crate::real::host::folder;

const MEMBERS_MAX: i64 = 64;

/// Returns the number of members and sets the host of `node`. The first member listens on `peer` and `http`, and the
/// others listen on the ports that follow.
pub fn read(
    members: &Option<Field>,
    host: &Option<Field>,
    node: &mut Config,
    (client, peer, http): (SocketAddr, SocketAddr, Option<SocketAddr>),
) -> Result<u16, Problem> {
    node.site.host = host.as_ref().map(name).transpose()?.map(Into::into);
    let Some(field) = members else { return Ok(1) };
    let count = whole(field, 1..=MEMBERS_MAX)?;
    if count == 1 {
        return Ok(1);
    }
    if node.node.is_some() || node.join == Join::Spare {
        return refuse(field, "1 if `node` is set or `join` is \"spare\"");
    }
    let firsts = || [peer].into_iter().chain(http);
    let mut ports = firsts().map(|first| first.port()).chain(port_of(&node.address));
    if ports.any(|port| port == 0 || port.checked_add(count - 1).is_none()) {
        return refuse(field, "a number small enough to keep every member's ports between 1 and 65535");
    }
    let mut later = firsts().flat_map(|first| (1..count).map(move |by| later_socket(first, by)));
    if let Some(twice) = later.find(|&own| firsts().chain([client]).any(|other| collide(own, other))) {
        let message =
            format!("the members use consecutive ports, so port {} would be used twice", twice.port());
        return Err(Problem::at(
            field.span(),
            message,
            format!("{count} free ports starting at both `peer` and `http`"),
        ));
    }
    Ok(count)
}

/// Returns an error if two listeners of the first member need the same port.
pub fn check_ports(
    (client, peer, http): (SocketAddr, SocketAddr, Option<SocketAddr>),
) -> Result<(), Problem> {
    let pairs = [
        ("`client` and `peer`", client, Some(peer)),
        ("`client` and `http`", client, http),
        ("`peer` and `http`", peer, http),
    ];
    let clash = |one: SocketAddr, other: SocketAddr| {
        one.port() != 0 && one.is_ipv4() == other.is_ipv4() && collide(one, other)
    };
    match pairs.iter().find(|&&(_, one, other)| other.is_some_and(|other| clash(one, other))) {
        Some((names, address, _)) => Err(Problem {
            span: None,
            message: format!("{names} both use port {}", address.port()),
            allowed: Some("a different port for each".into()),
        }),
        None => Ok(()),
    }
}

/// Gives the members of one process a common host. A stopped member may still be in the layout, so the first member
/// keeps that host for as long as the second member's directory exists.
pub fn default_host(node: &mut Config, members: u16, data: &Path) {
    if members > 1 || folder::of_member(data, 1).is_dir() {
        node.site.host.get_or_insert_with(|| node.address.0.clone());
    }
}

fn collide(one: SocketAddr, other: SocketAddr) -> bool {
    let is_same_interface =
        one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port() && is_same_interface
}

pub fn port_of(address: &Address) -> Option<u16> {
    address.0.rsplit_once(':')?.1.parse().ok()
}

/// Returns the address with its port increased by `by`.
pub fn later_socket(address: SocketAddr, by: u16) -> SocketAddr {
    SocketAddr::new(address.ip(), address.port() + by)
}

/// Returns the settings of the member with `index`, given those of the `first`. The first member serves as a seed for
/// the others, because the configured seeds may be gone by the time that a member is added.
pub fn later_node(first: &Config, index: u16) -> Config {
    let mut node = Config { address: later_address(&first.address, index), ..first.clone() };
    if index > 0 && !node.seeds.contains(&first.address) {
        node.seeds.push(first.address.clone());
    }
    node
}

/// Returns the address with its port increased by `by`.
fn later_address(address: &Address, by: u16) -> Address {
    let text = match (address.0.rsplit_once(':'), port_of(address)) {
        (Some((machine, _)), Some(port)) if by > 0 => format!("{machine}:{}", port + by),
        _ => address.to_string(),
    };
    Address(text.into())
}
