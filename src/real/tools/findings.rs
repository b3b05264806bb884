//! Checks the files that belong to the node rather than to its storage engine, and advises on all kinds of damage.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::disk::{Disk, DiskError, FileKind, FileName};
use crate::node::cluster::notes::Notes;
use crate::node::identity::{self, IdentityError, IdentityFlaw, Memory};
use crate::node::whole_file::FileError;
use crate::real::host::advice::{OTHER_VERSION, Prospects};
use crate::storage::inspect::{Finding, Inspection, UNREADABLE, UNSUPPORTED};

const MISSING: &str = "the file is missing";
const DAMAGED: &str = "the file's contents are not valid";

/// Checks the identity file and the layout file, and adds the results to `found`.
pub fn add_own(found: &mut Inspection, disk: &mut dyn Disk) {
    let identity = identity::read(disk);
    let flaw = match identity {
        Ok(Some(_)) => None,
        Ok(None) | Err(IdentityError::Flawed(IdentityFlaw::Missing)) => Some(MISSING),
        Err(IdentityError::Flawed(IdentityFlaw::Format)) => Some(UNSUPPORTED),
        Err(IdentityError::Disk(_)) => Some(UNREADABLE),
        Err(_) => Some(DAMAGED),
    };
    // A node's disk stays new until the node has joined a cluster. Before then, the node may have no layout.
    let is_new = matches!(identity, Ok(Some(identity)) if identity.memory == Memory::New);
    if flaw.is_none() && !is_new && found.end.is_none() && found.findings.is_empty() {
        found.findings.push(finding(FileName::new(FileKind::Current, 0), MISSING));
    }
    let identity = flaw.map(|what| finding(FileName::new(FileKind::Identity, 0), what));
    for (kind, finding) in [(FileKind::Identity, identity), (FileKind::Layout, of_layout(disk, !is_new))] {
        let size =
            found.files.iter().filter(|(file, _)| file.kind == kind).map(|&(_, bytes)| bytes).sum::<u64>();
        match finding {
            Some(finding) => found.findings.push(finding),
            None => found.verified_bytes += size,
        }
    }
}

/// Checks both copies of the layout file. A missing file counts as damage only if it `is_expected`.
pub fn of_layout(disk: &mut dyn Disk, is_expected: bool) -> Option<Finding> {
    let (file, flaw) = Notes::flaw(disk)?;
    let what = match flaw {
        FileError::Disk(DiskError::NotFound) => is_expected.then_some(MISSING)?,
        FileError::Disk(_) => UNREADABLE,
        FileError::Damaged => DAMAGED,
        FileError::Format => UNSUPPORTED,
    };
    Some(finding(file, what))
}

fn finding(file: FileName, what: &str) -> Finding {
    Finding { file, offset: 0, what: what.into(), unknown: None }
}

/// Returns what to do about the findings, in whole sentences. The list is empty if there are no findings.
pub fn advice(found: &Inspection, prospects: Prospects) -> Vec<String> {
    let any = |is_it: &dyn Fn(&Finding) -> bool| found.findings.iter().any(is_it);
    if any(&|finding| finding.what.starts_with(UNSUPPORTED)) {
        return [format!("{OTHER_VERSION}.")].into();
    }
    let replacement = prospects.replacement();
    if any(&|finding| finding.what == UNREADABLE) {
        let check = "Check the health of the disk and that this user may read every file in the directory";
        return [format!("{check}. If the error persists, the directory must be replaced. {replacement}.")]
            .into();
    }
    let is_fatal = |finding: &Finding| match finding.file.kind {
        FileKind::Layout => false,
        // A node starts despite a damaged table, provided that recovery succeeds.
        FileKind::Table => found.recovery.is_none(),
        _ => true,
    };
    if any(&is_fatal) {
        return [format!("The node's data cannot be opened. {replacement}.")].into();
    }
    let layout = if prospects.is_replicated.is_some() {
        "Start the node: it restores the layout file from the other copy."
    } else {
        "The node can start without its layout file. Start it while the other members are up, so that it \
         fetches the layouts from them. A node that is alone founds its cluster again and keeps its data."
    };
    let keys = match prospects.is_replicated {
        Some(true) => "Start the node: it fetches the damaged keys from the other replicas.".into(),
        Some(false) => format!(
            "The node can start, but it cannot read the damaged keys. To give up only those keys, start it with \
             `storage.abandon_damage = true`. {replacement}."
        ),
        None => {
            "Start the node: it fetches the damaged keys from the other replicas. If there are none, only \
                 `kvnode restore` can bring those keys back."
                .into()
        }
    };
    let filter = "Start the node: it rewrites a table whose filter is damaged.";
    let all = [
        (any(&|finding| finding.file.kind == FileKind::Layout), layout.into()),
        (any(&|finding| finding.unknown.is_some()), keys),
        (any(&|finding| finding.file.kind == FileKind::Table && finding.unknown.is_none()), filter.into()),
    ];
    all.into_iter().filter_map(|(applies, advice)| applies.then_some(advice)).collect()
}
