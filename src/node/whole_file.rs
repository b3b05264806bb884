//! [`WholeFile`]: a small file that is always replaced as a whole. After a crash, the file holds either the old
//! contents or the new. A replacement is durable once [`WholeFile::replace`] returns.

use alloc::vec::Vec;

use crate::base::checksum::checksum;
use crate::base::codec::{self, Decode, Encode};
use crate::disk::{Disk, DiskError, FileName, SyncTarget, read_all};

/// A file's name and format.
pub struct WholeFile {
    pub name: FileName,
    /// The format version, stored as a single byte before the contents.
    pub format: u8,
    /// A number that distinguishes the checksums of different kinds of file.
    pub context: u64,
    /// The maximum file size, in bytes.
    pub bytes_max: u64,
}

/// An error that makes a file's contents unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileError {
    Disk(DiskError),
    /// The file's contents do not match its checksum.
    Damaged,
    /// The file has an unsupported format version.
    Format,
}

impl WholeFile {
    /// Reads the file's contents. A missing file is reported as [`DiskError::NotFound`].
    pub fn read<T: Decode<()>>(&self, disk: &mut dyn Disk) -> Result<T, FileError> {
        let bytes = read_all(disk, self.name, self.bytes_max).map_err(FileError::Disk)?;
        let (sum, body) = bytes.split_first_chunk::<8>().ok_or(FileError::Damaged)?;
        if u64::from_le_bytes(*sum) != checksum(self.context, body) {
            return Err(FileError::Damaged);
        }
        match body.split_first() {
            Some((format, encoded)) if *format == self.format => {
                codec::decode(encoded).map_err(|_| FileError::Damaged)
            }
            Some(_) => Err(FileError::Format),
            None => Err(FileError::Damaged),
        }
    }

    /// Replaces the contents by writing a temporary file, syncing it and renaming it.
    pub fn replace<T: Encode>(&self, content: &T, disk: &mut dyn Disk) -> Result<(), DiskError> {
        let next = FileName::REPLACEMENT;
        let mut body = alloc::vec![self.format];
        codec::encode_into(content, &mut body);
        let mut bytes = Vec::from(checksum(self.context, &body).to_le_bytes());
        bytes.extend_from_slice(&body);
        match disk.remove(next) {
            Ok(()) | Err(DiskError::NotFound) => {}
            Err(error) => return Err(error),
        }
        disk.append(next, &bytes)?;
        disk.sync(SyncTarget::File(next))?;
        disk.publish(next, self.name)?;
        // Callers take a full disk to mean that the old contents still apply, and try again later. After this failure,
        // either contents may survive, and the sync must not be retried.
        disk.sync(SyncTarget::Directory).map_err(|_| DiskError::Io)
    }
}
