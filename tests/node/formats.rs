//! Tests against the frames and files written by a real node of each supported version (`tests/upgrade`).

use std::fs;
use std::path::{Path, PathBuf};

use kvsim::base::id::{Address, ClusterId, Slot};
use kvsim::base::limits::SLOTS;
use kvsim::base::time::{Instant, Now, WallTime};
use kvsim::disk::{Disk, FileName};
use kvsim::node::Node;
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::input::Env;
use kvsim::node::outbox::Outbox;
use kvsim::node::wire::{self, HEADER, OLDEST, VERSION};
use kvsim::sim::world::disk::SimDisk;

const CLUSTER: &str = "upgrade";
const ADVICE: &str = "A format has changed, so a rolling upgrade would fail. Do not re-record it: follow the rules \
                      for developers in src/manual/upgrades.md";

fn recorded(version: u8, name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/upgrade/{version}/{name}"));
    assert!(path.exists(), "{} is missing: run `just record-formats`", path.display());
    path
}

#[test]
fn frames_from_each_supported_version_decode_and_re_encode_identically() {
    let cluster = ClusterId::of_name(CLUSTER);
    for version in OLDEST..=VERSION {
        let bytes = fs::read(recorded(version, "frames")).expect("readable");
        let (mut rest, mut count) = (&bytes[..], 0);
        while let Some(length) = wire::frame_length(rest).expect(ADVICE) {
            let frame = rest.split_off(..length).expect("a whole frame");
            let (sender, message) = wire::decode(cluster, frame).expect(ADVICE);
            assert_eq!(sender.version, version);
            let mut again = Vec::new();
            wire::encode(cluster, sender, &message, &mut again);
            // The header's version and checksum fields differ between versions.
            let from = if version == VERSION { 0 } else { HEADER };
            assert_eq!(again[from..], frame[from..], "{ADVICE}: {message:?}");
            count += 1;
        }
        assert!(count > 50, "only {count} frames of version {version}");
    }
}

/// Starts a node from a recorded directory.
fn open(version: u8) -> (Node, SimDisk, Vec<Fact>) {
    let mut disk = SimDisk::new();
    for entry in fs::read_dir(recorded(version, "data")).expect("a directory") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().and_then(|name| FileName::parse(name.to_str()?)).expect(ADVICE);
        disk.append(name, &fs::read(path).expect("readable")).expect("there is space");
    }
    let config = Config::new(ClusterId::of_name(CLUSTER), Address("n1".into()));
    let (now, mut out) = (Now { mono: Instant::ZERO, wall: WallTime(0) }, Outbox::default());
    let node = Node::open(config, 1, &mut Env::new(now, &mut disk, &mut out)).expect(ADVICE);
    (node, disk, out.facts)
}

/// A node treats most unreadable notes as missing, so a successful startup does not prove that the files are readable.
#[test]
fn files_from_each_supported_version_are_readable() {
    for version in OLDEST..=VERSION {
        let (mut node, mut disk, facts) = open(version);
        let status = node.look().status();
        let members = status.members.iter().filter(|member| member.slots.is_some()).count();
        assert_eq!((status.node.0, members, status.damaged_tables), (1, 3, 0), "{ADVICE}");
        assert!(status.hints > 0 && node.look().floor() > 0, "{ADVICE}");
        assert!(facts.contains(&Fact::TreesLoaded), "{ADVICE}");

        let mut stored = |key: &str| node.store().load(key.as_bytes(), &mut disk).expect(ADVICE);
        for (key, expected) in [
            ("plain", &["value"][..]),
            ("expiring", &["value"]),
            ("strong:key", &["value"]),
            ("logged", &["value"]),
            ("siblings", &["one", "two"]),
            ("deleted", &[]),
        ] {
            let siblings = stored(key);
            let values = siblings.versions().iter().filter_map(|version| version.value.as_deref());
            let mut values: Vec<_> = values.map(String::from_utf8_lossy).collect();
            values.sort();
            assert!(!siblings.is_empty() && values == expected, "{ADVICE}: {key} is {siblings:?}");
        }
        assert!(["counter", "set", "map"].iter().all(|key| stored(key).parts().len() == 1), "{ADVICE}");

        // If the fingerprints changed, replicas running different versions would never agree.
        let saved = node.store().exact_forest().expect("few keys").clone();
        node.store().recount((Slot(0), Slot(SLOTS - 1)), usize::MAX, &mut disk).expect(ADVICE);
        assert_eq!(node.store().exact_forest(), Some(&saved));
    }
}
