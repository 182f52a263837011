import Base

/// The progress of a store's scrub, which verifies all its checksums. It is kept in the store's
/// folder, so that a restart continues it.
public struct ScrubProgress: Sendable, Equatable {
  public var position = ScrubPosition.start
  /// The start of the scrub's current pass over the store; nil before the first pass.
  public var passStartedAt: Timestamp?
  /// The start of the scrub's last complete pass over the store; nil if there was none.
  public var lastFullAt: Timestamp?
  /// The number of bytes that the scrub has read in its current pass.
  public var sizeBytes: UInt64 = 0

  public init() {}

  private static let magic: [UInt8] = Array("SFMSCRUB".utf8)

  func encoded() -> [UInt8] {
    let started: UInt64 = passStartedAt?.milliseconds ?? 0
    let lastFull: UInt64 = lastFullAt?.milliseconds ?? 0
    return FileBlock.encode(
      magic: Self.magic,
      fields: littleEndian(position.segmentIdentifier) + littleEndian(position.generation)
        + littleEndian(position.offsetBytes) + littleEndian(started)
        + littleEndian(lastFull) + littleEndian(sizeBytes))
  }

  /// Decodes saved progress. Returns nil if the bytes are not valid or of another version. The
  /// scrub then starts again.
  init?(_ bytes: [UInt8]) {
    guard case .valid = FileBlock.decode(bytes, magic: Self.magic, fields: { () }) else {
      return nil
    }
    position = ScrubPosition(
      segmentIdentifier: integer(bytes[16..<24]), generation: integer(bytes[24..<28]),
      offsetBytes: integer(bytes[28..<36]))
    passStartedAt = Timestamp(nonzero: integer(bytes[36..<44]))
    lastFullAt = Timestamp(nonzero: integer(bytes[44..<52]))
    sizeBytes = integer(bytes[52..<60])
  }
}

extension SegmentFiles {
  func readScrubProgress() -> ScrubProgress? {
    guard let file = try? disk.open(path(FileName.scrub), mode: .readOnly),
      let bytes = try? file.read(at: 0, count: FileBlock.sizeBytes + 1)
    else { return nil }
    return ScrubProgress(bytes)
  }

  func writeScrubProgress(_ progress: ScrubProgress) throws(DiskError) {
    try replace(FileName.scrub, progress.encoded())
  }

  static let maximumNoteBytes = 64 << 10

  func readNote() -> [UInt8]? {
    guard let file = try? disk.open(path(FileName.note), mode: .readOnly),
      let bytes = try? file.read(at: 0, count: FileBlock.sizeBytes + Self.maximumNoteBytes),
      case .valid = FileBlock.decode(
        Array(bytes.prefix(FileBlock.sizeBytes)), magic: Self.noteMagic, fields: { () })
    else { return nil }
    let note = Array(bytes[FileBlock.sizeBytes...])
    let count: UInt32 = integer(bytes[16..<20])
    let checksum: UInt32 = integer(bytes[20..<24])
    return note.count == Int(count) && Checksum.crc32c(note) == checksum ? note : nil
  }

  func writeNote(_ note: [UInt8]) throws(DiskError) {
    let fields = littleEndian(UInt32(note.count)) + littleEndian(Checksum.crc32c(note))
    try replace(FileName.note, FileBlock.encode(magic: Self.noteMagic, fields: fields) + note)
    try disk.synchronizeDirectory(directory)
  }

  private static let noteMagic: [UInt8] = Array("SFMSNOTE".utf8)
}
