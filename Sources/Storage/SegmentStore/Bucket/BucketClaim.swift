import Base

/// Makes sure that only one folder changes the bucket, and only its newest copy.
///
/// The object `owner` and the file `store.claim` both have a lineage and a revision. A rebuild
/// draws a new lineage, which fences the old machine. Each upload raises the revision, which fences
/// older copies of the disk.
struct BucketClaim {
  struct Claim: Equatable {
    var lineage: UInt64
    var revision: UInt64
  }

  static let key = "owner"
  static let revisionLimit: UInt64 = 1 << 62
  private static let magic = Array("SFMCLAIM".utf8)

  private let options: BucketOptions
  private let files: SegmentFiles
  private var bucket: any Bucket { options.bucket }

  init(_ options: BucketOptions, _ files: SegmentFiles) {
    self.options = options
    self.files = files
  }

  /// Reads the bucket's claim and note, also below delete markers and bytes that are no claim.
  /// Returns nil if the bucket has no owner, and throws if it has another one.
  func readOwner() throws(SegmentStoreError) -> (claim: Claim, note: [UInt8], isHidden: Bool)? {
    let limit = 2 * SegmentFiles.maximumNoteBytes + 1024
    let found = try failing {
      try bucket.newestContents(of: Self.key, maximumBytes: limit) { Self.parse($0) != nil }
    }
    guard let found else { return nil }
    guard let (claim, note, owner) = Self.parse(found.bytes) else {
      throw refusal("its object '\(Self.key)' is not that of a slave; choose another prefix")
    }
    guard owner == options.owner else {
      let other = JSONValue.string(String(owner.prefix(200))).text
      throw refusal("it belongs to \(other); give each slave its own prefix")
    }
    if found.isHidden { files.bucket?.objects.noteHidden() }
    return (claim, note, found.isHidden)
  }

  private static func parse(_ bytes: [UInt8]) -> (claim: Claim, note: [UInt8], owner: String)? {
    guard let object = JSONObject(parsing: bytes), object.integer("format") == 1,
      let lineage = object.string("lineage").flatMap({ UInt64($0, radix: 16) }),
      let revision = object.integer("revision").flatMap(UInt64.init(exactly:)),
      revision < revisionLimit, let note = object.string("note").flatMap([UInt8].init(hex:)),
      note.count <= SegmentFiles.maximumNoteBytes, let owner = object.string("owner")
    else { return nil }
    return (Claim(lineage: lineage, revision: revision), note, owner)
  }

  /// Throws unless this folder may change the bucket. Returns the bucket's claim, or nil if the
  /// bucket is still empty.
  @discardableResult
  func verify() throws(SegmentStoreError) -> (claim: Claim, isHidden: Bool)? {
    guard let (found, _, isHidden) = try readOwner() else {
      let names = try failing { try files.disk.listDirectory(files.directory) }
      guard !names.contains(where: { FileName.uploadIdentifier(of: $0) != nil }),
        try failing({ try bucket.versions() }).allSatisfy({ ObjectName(key: $0.key) == nil })
      else { throw refusal("it has no object '\(Self.key)'; check the url and the prefix") }
      return nil
    }
    guard let own = readLocal(), own.lineage == found.lineage else {
      throw refusal("another disk has taken it over; stop this slave, or rebuild it")
    }
    guard found.revision <= own.revision else {
      throw refusal("it is newer than this disk; rebuild the slave")
    }
    return (found, isHidden)
  }

  /// Throws unless the bucket can return a range of an object. The object `owner` must exist.
  func checkRanges() throws(SegmentStoreError) {
    var byte: UInt8 = 0
    _ = try failing {
      try withUnsafeMutableBytes(of: &byte) {
        try bucket.read(Self.key, version: nil, into: $0, at: 1)
      }
    }
  }

  /// Verifies the claim, and returns a revision for one upload.
  func advance() throws(SegmentStoreError) -> UInt64 {
    // The bucket's revision counts, so failed attempts cannot make an old copy the newest one.
    var claim = try verify()?.claim ?? readLocal() ?? Self.new(after: 0)
    claim.revision += 1
    try write(claim, note: files.readNote() ?? [])
    return claim.revision
  }

  /// Draws a new lineage, so that no other disk may change the bucket.
  func takeOver(after revision: UInt64, note: [UInt8]) throws(SegmentStoreError) {
    // The old machine may still finish an upload. Ours must count as the later ones.
    try write(Self.new(after: revision + 1000), note: note)
  }

  private static func new(after revision: UInt64) -> Claim {
    Claim(lineage: Runtime.entropy.uniform(below: .max), revision: revision)
  }

  private func write(_ claim: Claim, note: [UInt8]) throws(SegmentStoreError) {
    let owner: JSONObject = [
      "format": 1, "owner": .string(options.owner), "revision": JSONValue(claim.revision),
      "lineage": .string(FileName.digits(claim.lineage)), "note": .string(note.hex),
    ]
    let fields = littleEndian(claim.lineage) + littleEndian(claim.revision)
    try failing {
      try files.replace(FileName.claim, FileBlock.encode(magic: Self.magic, fields: fields))
      try files.disk.synchronizeDirectory(files.directory)
      try bucket.put(Self.key, Array("\(owner.line)\n".utf8))
    }
  }

  private func readLocal() -> Claim? {
    let file = try? files.disk.open(files.path(FileName.claim), mode: .readOnly)
    let bytes = (try? file?.read(at: 0, count: FileBlock.sizeBytes)) ?? []
    let found = FileBlock.decode(bytes, magic: Self.magic) {
      Claim(lineage: integer(bytes[16...]), revision: integer(bytes[24...]))
    }
    return if case .valid(let claim) = found { claim } else { nil }
  }

  private func refusal(_ problem: String) -> SegmentStoreError {
    .foreignBucket(BucketError(.unavailable, bucket.name, problem).description)
  }
}
