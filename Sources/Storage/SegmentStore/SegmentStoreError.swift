import Base

/// Why a store accepts no more writes. Reads continue.
///
/// To write again, close the store and open it again. Recovery then trusts only what was
/// synchronized.
public enum ReadOnlyReason: Sendable, Equatable, CustomStringConvertible {
  /// A write or the creation of a segment failed (no space, device error, file system mounted
  /// read-only).
  case writeFailed(DiskError)
  /// fdatasync or fsync failed. The unsynchronized bytes count as lost, even if a later call
  /// succeeds, because the kernel may have marked them clean.
  case synchronizationFailed(DiskError)
  /// A write failed while the store was being opened, when it repairs or flushes the end of its
  /// last segment file.
  case recoveryFailed(DiskError)
  /// Parts of the last segment are unreadable, so that nobody knows where its records end.
  case unreadableTail(segmentIdentifier: UInt64)

  /// The disk error that has made the store read-only, if there was one.
  public var diskError: DiskError? {
    switch self {
    case .writeFailed(let error), .synchronizationFailed(let error), .recoveryFailed(let error):
      error
    case .unreadableTail: nil
    }
  }

  public var description: String {
    switch self {
    case .writeFailed(let error): "a write failed: \(error)"
    case .synchronizationFailed(let error): "a synchronization failed: \(error)"
    case .recoveryFailed(let error): "recovery could not write: \(error)"
    case .unreadableTail(let segment):
      "segment \(segment) has unreadable pages, so nothing is appended to it"
    }
  }
}

/// Whether a segment store accepts writes.
public enum SegmentStoreStatus: Sendable, Equatable {
  case readWrite
  case readOnly(ReadOnlyReason)
}

/// A damaged byte range or file of a segment store: what is on the disk differs from what the store
/// had written successfully.
public struct SegmentDamage: Sendable, Equatable, CustomStringConvertible {
  /// The kind of damage in a segment store.
  public enum Kind: Sendable, Equatable {
    /// The manifest, the file that identifies the store, was missing or damaged. It was written
    /// again from the headers of the segment files.
    case manifest
    /// A segment's header is damaged. Its records are still verified and served.
    case segmentHeader
    /// A segment's hint file, which lists its records, is damaged. The next start reads the segment
    /// instead.
    case hints
    /// A file is named like a segment, but its header names another store or another segment. The
    /// store neither uses nor deletes it.
    case foreignSegment
    /// Segment files are missing, up to the given identifier.
    case missingSegments(through: UInt64)
    /// A range of the segment has no valid record header.
    case unparseable
    /// The record's header is valid and its payload is not.
    case payload
    /// The record's header is valid, and the file ends inside its payload.
    case truncated
    /// Valid records follow each other, and their sequence numbers have a gap.
    case sequenceGap
    /// A valid record has a sequence number that an earlier record has. It is not served.
    case sequenceRepeated
    /// The writes that were being flushed together at a crash have a damaged range, and valid
    /// records after it. The next start has marked that range as void, so that readers skip it.
    ///
    /// These writes were most likely never acknowledged (`docs/formats/segment.md`, "Batches").
    case unprovenBatch
    /// A segment file does not have the record that the store expects at a position, for example
    /// the record that it has noted there for a key.
    case unexpectedRecord
    /// The disk returned an error for this range.
    case unreadable(DiskError)
  }

  public internal(set) var kind: Kind
  public let segmentIdentifier: UInt64
  public internal(set) var offsetBytes: UInt64 = 0
  public internal(set) var sizeBytes: UInt64 = 0
  /// The key of the damaged record, if its header was readable.
  public internal(set) var key: [UInt8]?
  /// The sequence numbers of the writes and deletions that this damage destroyed, if known. The
  /// store numbers all of them in the order of writing.
  public internal(set) var missingSequences: ClosedRange<UInt64>?

  public var description: String {
    var text = "segment \(segmentIdentifier), offset \(offsetBytes), \(sizeBytes) bytes: \(kind)"
    if let key { text += ", key \(key.hex)" }
    if let missingSequences { text += ", sequences \(missingSequences) missing" }
    return text
  }
}

/// Why a call to a segment store failed.
public enum SegmentStoreError: Error, Sendable, Equatable, CustomStringConvertible {
  /// This process or another one has the store open.
  case alreadyOpen(directory: String)
  case disk(DiskError)
  case invalidConfiguration(String)
  /// The key has this size, which is not 1 to 64 bytes.
  case invalidKeySize(Int)
  case payloadTooLarge(sizeBytes: Int, limitBytes: Int)
  /// A later version of this program wrote the file: the checksum is right and the version unknown.
  case unsupportedVersion(path: String, version: UInt32)
  /// The store's random id is unknown, because the manifest file and the headers of all segment
  /// files, which hold it, are damaged. Without that id no record can be verified.
  case identityLost(directory: String)
  case readOnly(ReadOnlyReason)
  /// Too many calls are waiting. Nothing of this call was done; try again later.
  case overloaded
  /// The store was closed. Nothing of this call was done.
  case closed
  case damaged(SegmentDamage)
  /// A request to the store's bucket has failed. This does not mean that data is damaged.
  case bucket(String)
  /// The bucket belongs to another store, or to a newer copy of this store's folder.
  case foreignBucket(String)

  init(_ error: DiskError) { self = error.isRemote ? .bucket(error.description) : .disk(error) }

  public var description: String {
    switch self {
    case .alreadyOpen(let directory): "segment store \(directory) is already open elsewhere"
    case .disk(let error): "\(error)"
    case .invalidConfiguration(let text): "segment store configuration: \(text)"
    case .invalidKeySize(let size): "a key has \(size) bytes where 1 to 64 are allowed"
    case .payloadTooLarge(let size, let limit):
      "a payload of \(size) bytes is larger than the limit of \(limit) bytes"
    case .unsupportedVersion(let path, let version):
      "\(path) has format version \(version), which this program does not know;"
        + " install the newer version that wrote it"
    case .identityLost(let directory):
      "the manifest and every segment header in \(directory) are unreadable"
    case .readOnly(let reason): "the segment store is read-only: \(reason)"
    case .bucket(let text), .foreignBucket(let text): text
    case .overloaded: "the segment store has too many calls waiting"
    case .closed: "the segment store is closed"
    case .damaged(let damage): "damaged record: \(damage)"
    }
  }
}

/// Damaged data is not an error of the program, and a restart does not repair it.
extension SegmentStoreError: ExitStatusConvertible {
  public var exitStatus: ExitStatus {
    switch self {
    case .disk, .unsupportedVersion, .identityLost, .readOnly, .damaged: .inputOutput
    case .alreadyOpen, .overloaded, .closed, .bucket, .foreignBucket:
      .unavailable
    case .invalidConfiguration: .configuration
    case .invalidKeySize, .payloadTooLarge: .internalError
    }
  }
}
