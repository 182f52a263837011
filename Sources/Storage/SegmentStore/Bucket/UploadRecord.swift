import Base

/// Names one upload of a segment. No name is used twice, so no object is ever overwritten.
struct ObjectName: Hashable {
  let segment: UInt64
  /// The revision of the claim. A later upload has a higher one.
  let revision: UInt64
  let nonce: UInt64

  var segmentKey: String { stem + ".segment" }
  /// The commit mark: an ``UploadRecord``, and the hint file if there is one.
  var markKey: String { stem + ".hint" }
  private var stem: String {
    [segment, revision, nonce].map(FileName.digits).joined(separator: "-")
  }
}

extension ObjectName {
  init?(key: String) {
    let numbers = key.prefix { $0 != "." }.split(separator: "-").compactMap {
      UInt64($0, radix: 16)
    }
    guard numbers.count == 3, (1..<FileName.segmentIdentifierLimit - 1).contains(numbers[0]),
      numbers[1] < BucketClaim.revisionLimit
    else { return nil }
    self.init(segment: numbers[0], revision: numbers[1], nonce: numbers[2])
    guard key == segmentKey || key == markKey else { return nil }
  }
}

/// Says that the bucket has a segment, and has all that a start needs to know about it.
struct UploadRecord: Equatable {
  static let sizeBytes = 2 * FileBlock.sizeBytes
  private static let magic = Array("SFMUPLOD".utf8)

  let name: ObjectName
  let header: SegmentHeader
  let segmentSizeBytes: UInt64
  let nextSequence: UInt64

  var covered: ClosedRange<UInt64> { header.segmentIdentifier...header.coversThrough }

  func encoded() -> [UInt8] {
    FileBlock.encode(
      magic: Self.magic,
      fields: [name.revision, name.nonce, segmentSizeBytes, nextSequence].flatMap(littleEndian))
      + header.encoded()
  }

  /// Decodes the record at the start of the bytes. Returns nil if it is damaged.
  static func decode(_ bytes: [UInt8]) -> UploadRecord? {
    guard bytes.count >= sizeBytes,
      case .valid(let header) = SegmentHeader.decode(Array(bytes[FileBlock.sizeBytes..<sizeBytes]))
    else { return nil }
    let found = FileBlock.decode(Array(bytes[..<FileBlock.sizeBytes]), magic: magic) {
      UploadRecord(
        name: ObjectName(
          segment: header.segmentIdentifier, revision: integer(bytes[16...]),
          nonce: integer(bytes[24...])), header: header, segmentSizeBytes: integer(bytes[32...]),
        nextSequence: integer(bytes[40...]))
    }
    guard case .valid(let record) = found, record.nextSequence < RecordHeader.sequenceLimit,
      header.generation < 1 << 31,
      (UInt64(SegmentHeader.sizeBytes)...UInt64(UInt32.max)).contains(record.segmentSizeBytes)
    else { return nil }
    return record
  }
}

extension SegmentFiles {
  func putMark(_ upload: UploadRecord, of segment: Segment, into bucket: any Bucket) throws {
    let mark = upload.encoded() + (hint(of: segment)?.encoded() ?? [])
    try bucket.putVerified(upload.name.markKey, from: BytesFile(mark), 0..<UInt64(mark.count))
  }

  /// Writes the file of an upload record. A crash may lose it until the directory is synchronized.
  func write(_ upload: UploadRecord) throws(DiskError) {
    try replace(FileName.upload(upload.name.segment), upload.encoded())
  }

  /// Reads the upload record of a segment. Returns nil if the file is missing or damaged.
  func readUpload(_ identifier: UInt64) -> UploadRecord? {
    let file = try? disk.open(path(FileName.upload(identifier)), mode: .readOnly)
    let record = (try? file?.read(at: 0, count: UploadRecord.sizeBytes)).flatMap(
      UploadRecord.decode)
    return record?.name.segment == identifier ? record : nil
  }
}
