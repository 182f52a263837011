import Base

/// The 16 random bytes that identify a store. Each of its files contains them.
struct StoreIdentifier: Equatable {
  static let sizeBytes = 16
  let bytes: [UInt8]

  init(_ bytes: [UInt8]) {
    precondition(
      bytes.count == Self.sizeBytes,
      "a store identifier has \(bytes.count) bytes instead of \(Self.sizeBytes)")
    self.bytes = bytes
  }
}

/// The result of reading a 64-byte file block.
enum FileBlockResult<Block> {
  case valid(Block)
  case damaged
  case unsupportedVersion(UInt32)
}

/// The block that segment headers, hint files and the manifest share: magic, version, reserved
/// zeros, fields, and a CRC32C of everything before it.
///
/// Magic, version and checksum have the same place in all versions. So a newer file can be
/// distinguished from a damaged one.
enum FileBlock {
  static let sizeBytes = 64

  private static let version: UInt32 = 1

  static func encode(magic: [UInt8], fields: [UInt8]) -> [UInt8] {
    var bytes = magic + littleEndian(version) + [0, 0, 0, 0] + fields
    bytes += [UInt8](repeating: 0, count: sizeBytes - 4 - bytes.count)
    return bytes + littleEndian(Checksum.crc32c(bytes))
  }

  /// Checks the magic, the checksum and the version of a block. `fields` decodes the fields, and
  /// returns nil if no program writes such values.
  static func decode<Block>(
    _ bytes: [UInt8], magic: [UInt8], fields: () -> Block?
  ) -> FileBlockResult<Block> {
    guard bytes.count == sizeBytes, Array(bytes[..<8]) == magic,
      Checksum.crc32c(Array(bytes[..<60])) == integer(bytes[60...])
    else { return .damaged }
    let found: UInt32 = integer(bytes[8..<12])
    // A later version may use the reserved bytes to say that it is incompatible.
    guard found == version, bytes[12..<16].allSatisfy({ $0 == 0 }) else {
      return .unsupportedVersion(found)
    }
    return fields().map { .valid($0) } ?? .damaged
  }
}

/// The first 64 bytes of a segment file (`docs/formats/segment.md`).
struct SegmentHeader: Equatable {
  static let sizeBytes = 64
  static let magic: [UInt8] = Array("SFMSEGMT".utf8)

  let segmentIdentifier: UInt64
  let store: StoreIdentifier
  /// The sequence number of the first value or tombstone in this segment, before compaction left
  /// records out.
  let firstSequence: UInt64
  /// How often the segment was compacted; 0 for a segment as it was written.
  var generation: UInt32 = 0
  /// The last segment whose records a compaction merged into this one, or its own identifier.
  var coversThrough: UInt64

  init(
    segmentIdentifier: UInt64, store: StoreIdentifier, firstSequence: UInt64,
    generation: UInt32 = 0, coversThrough: UInt64? = nil
  ) {
    self.segmentIdentifier = segmentIdentifier
    self.store = store
    self.firstSequence = firstSequence
    self.generation = generation
    self.coversThrough = coversThrough ?? segmentIdentifier
  }

  func encoded() -> [UInt8] {
    FileBlock.encode(
      magic: Self.magic,
      fields: littleEndian(segmentIdentifier) + store.bytes + littleEndian(firstSequence)
        + littleEndian(coversThrough) + littleEndian(generation))
  }

  static func decode(_ bytes: [UInt8]) -> FileBlockResult<SegmentHeader> {
    FileBlock.decode(bytes, magic: magic) {
      let header = SegmentHeader(
        segmentIdentifier: integer(bytes[16..<24]), store: StoreIdentifier(Array(bytes[24..<40])),
        firstSequence: integer(bytes[40..<48]), generation: integer(bytes[56..<60]),
        coversThrough: integer(bytes[48..<56]))
      let isWellFormed =
        header.firstSequence < RecordHeader.sequenceLimit
        && header.segmentIdentifier <= header.coversThrough
        && header.coversThrough < FileName.segmentIdentifierLimit
        && (header.generation > 0 || header.coversThrough == header.segmentIdentifier)
      return isWellFormed ? header : nil
    }
  }
}

/// The content of the file `store.manifest`: the identity of the store and its first segment.
struct Manifest: Equatable {
  static let sizeBytes = 64
  static let magic: [UInt8] = Array("SFMMANIF".utf8)

  let store: StoreIdentifier
  let firstSegment: UInt64

  func encoded() -> [UInt8] {
    FileBlock.encode(
      magic: Self.magic, fields: littleEndian(firstSegment) + store.bytes)
  }

  static func decode(_ bytes: [UInt8]) -> FileBlockResult<Manifest> {
    FileBlock.decode(bytes, magic: magic) {
      let manifest = Manifest(
        store: StoreIdentifier(Array(bytes[24..<40])), firstSegment: integer(bytes[16..<24]))
      return manifest.firstSegment < FileName.segmentIdentifierLimit ? manifest : nil
    }
  }
}

/// The names of the files in the folder of a store.
enum FileName {
  static let lock = "store.lock"
  static let manifest = "store.manifest"
  static let scrub = "store.scrub"
  static let note = "store.note"
  static let claim = "store.claim"
  static let fixed = [lock, manifest, scrub, note, claim, StoreCopy.journalFolder]
  static let temporarySuffix = ".new"
  private static let segmentSuffix = ".segment"
  private static let hintSuffix = ".hint"
  private static let uploadSuffix = ".uploaded"
  /// The limit for segment identifiers, which keeps them far below an overflow, whatever files are
  /// in the folder.
  static let segmentIdentifierLimit: UInt64 = 1 << 62

  static func segment(_ identifier: UInt64) -> String { digits(identifier) + segmentSuffix }

  static func hint(_ identifier: UInt64) -> String { digits(identifier) + hintSuffix }

  static func segmentIdentifier(of name: String) -> UInt64? { identifier(of: name, segmentSuffix) }

  static func hintIdentifier(of name: String) -> UInt64? { identifier(of: name, hintSuffix) }

  static func upload(_ identifier: UInt64) -> String { digits(identifier) + uploadSuffix }

  static func uploadIdentifier(of name: String) -> UInt64? { identifier(of: name, uploadSuffix) }

  static func digits(_ identifier: UInt64) -> String {
    let digits = String(identifier, radix: 16)
    return String(repeating: "0", count: 16 - digits.count) + digits
  }

  private static func identifier(of name: String, _ suffix: String) -> UInt64? {
    guard name.hasSuffix(suffix),
      let identifier = UInt64(name.dropLast(suffix.count), radix: 16),
      (1..<segmentIdentifierLimit).contains(identifier), digits(identifier) + suffix == name
    else { return nil }
    return identifier
  }
}

func littleEndian<Integer: FixedWidthInteger>(_ value: Integer) -> [UInt8] {
  withUnsafeBytes(of: value.littleEndian) { Array($0) }
}

/// Returns the little-endian integer at the start of a slice, which must be long enough.
func integer<Integer: FixedWidthInteger>(_ bytes: ArraySlice<UInt8>) -> Integer {
  bytes.withUnsafeBytes { Integer(littleEndian: $0.loadUnaligned(as: Integer.self)) }
}
