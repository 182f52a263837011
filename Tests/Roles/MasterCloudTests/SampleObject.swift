import Base
import Messages
import RPC
import TestSupport

/// An object as an owner sends it, with random bytes instead of all that is sealed.
///
/// Its first file, series, study, patient and consent have its id with another first digit.
struct SampleObject: Sendable {
  var record: ObjectRecord
  /// Has the rows of the object, its series and its study, in this order.
  var commit: RowCommit
  var contents: [[UInt8]]

  var id: [UInt8] { record.objectID }
  var objectID: ObjectID { ObjectID(id)! }
  var fileID: [UInt8] { record.files[0].fileID }
  var instance: [UInt8] { record.files[0].instanceToken }
  var series: [UInt8] { commit.rows[1].id }
  var study: [UInt8] { commit.rows[2].id }
  var patient: [UInt8] { commit.rows[2].facts?.parent ?? [] }
  var consent: [UInt8] { commit.rows[2].facts?.consents[0] ?? [] }
  var code: UInt64 { record.pictures[0].code?.code ?? 0 }
  /// The content of the first file.
  var sealed: [UInt8] { contents[0] }
  var parts: [[UInt8]] { contents.indices.map { Self.description($0).encoded() } + contents }

  init(seed: UInt64, contents: [[UInt8]], code: UInt64 = 0, id: [UInt8]? = nil) {
    let entropy = SeededEntropy(seed: seed)
    let id = (id ?? entropy.bytes(16)).marked(0xB)
    self.contents = contents
    commit = RowCommit(
      commitID: entropy.bytes(16),
      rows: [
        SealedRow(.object, id, RowFacts(parent: id.marked(0xE))),
        SealedRow(.series, id.marked(0xE), RowFacts(parent: id.marked(0xD))),
        SealedRow(
          .study, id.marked(0xD), RowFacts(parent: id.marked(0xC), consents: [id.marked(1)])),
      ])
    record = ObjectRecord(
      objectID: id, site: "main",
      pictures: [SearchablePicture(frame: 0, code: MaskedCode(test: code), entropy: entropy)],
      sealedSummary: entropy.bytes(40), sharedSummary: entropy.bytes(40),
      fileCount: UInt32(contents.count))
    record.files = (0..<record.fileCount).map {
      ObjectFile(
        number: $0, fileID: ($0 == 0 ? id : entropy.bytes(16)).marked(0xF),
        instanceToken: entropy.bytes(16), salt: entropy.bytes(16))
    }
    record.partBytes = parts.map { UInt64($0.count) }
    record.sealedBytes = record.partBytes.reduce(0, +)
    record.lastMac = parts.flatMap { $0.suffix(16) }.suffix(16)
  }

  init(seed: UInt64, bytes: Int, code: UInt64 = 0, id: [UInt8]? = nil) {
    self.init(seed: seed, contents: [SeededEntropy(seed: ~seed).bytes(bytes)], code: code, id: id)
  }

  /// A small object with regions.
  init(_ seed: UInt64, files: Int = 1, in collection: String = "") {
    let entropy = SeededEntropy(seed: ~seed)
    self.init(seed: seed, contents: (0..<files).map { _ in entropy.bytes(100) })
    record.pictures[0].embed(entropy)
    for place in 0...1 { commit.rows[place].move(to: collection) }
  }

  static func description(_ number: Int) -> FileDescription {
    FileDescription(
      sealedMetadata: [UInt8(number % 256)], sealedIdentity: [1], sealedRemainder: [2])
  }

  /// Another object of the same series.
  func sibling(_ seed: UInt64) -> SampleObject {
    var other = SampleObject(seed)
    other.commit.rows = commit.rows
    other.commit.rows[0].id = other.id
    return other
  }

  /// Another object with the same first file.
  func copy(_ seed: UInt64) -> SampleObject {
    var other = sibling(seed)
    other.record.files[0].fileID = fileID
    other.record.files[0].instanceToken = instance
    return other
  }

  /// The second version of its row, which removes the first file.
  var removal: SealedRow { commit.rows[0].next { $0.removed = [0] } }
  var objection: SealedRow { SealedRow(.consent, consent, RowFacts(withheld: true)) }

  func labels(ofFile number: Int) -> SealedRow {
    SealedRow(.labels, record.files[number].fileID, RowFacts(parent: series))
  }

  /// The commands that begin and commit its upload.
  func upload(
    epoch: UInt32 = 1, _ placements: [ShadowPlacement] = [], overridesErasure: Bool = false
  ) -> [LogCommand.Command] {
    [
      .beginUpload(
        BeginUpload(
          objectID: id, epoch: epoch, placements: placements, site: record.site,
          sealedBytes: record.sealedBytes)),
      .commitUpload(
        CommitUpload(
          record: record, epoch: epoch, encryptedThreshold: [0, 0, 0, 1], placements: placements,
          commit: commit, overridesErasure: overridesErasure)),
    ]
  }

  func put(on channel: Channel) async throws(RPCError) -> PutObjectReply {
    let call = try await channel.open(
      MasterCloudMethods.putObject, CallOptions(timeout: .seconds(300)))
    do throws(RPCError) {
      try await call.send(PutObjectHeader(record: record, commit: commit))
      try await call.send(bulk: parts.reduce(into: [], +=))
      try await call.finishSending()
    } catch {
      // A master that has the object answers before it has read the bytes. This ends the sending
      // with CANCELLED, as for the real owner.
      guard error.code == .cancelled else { throw error }
    }
    return try await call.receiveOnly()
  }
}

extension [UInt8] {
  /// The id with another first digit.
  func marked(_ digit: UInt8) -> [UInt8] { [digit << 4 | self[0] & 15] + dropFirst() }
}

extension SealedRow {
  /// A first version under the first keys. The fifth byte of a seal is the version of its key.
  init(_ kind: RowKind, _ id: [UInt8], _ facts: RowFacts = RowFacts()) {
    let isShared = [.series, .study, .labels].contains(kind) && Subject(id)?.level != .patient
    self.init(
      kind: kind, id: id, version: 1, command: id.marked(0xA), facts: facts,
      sealed: [1, 0, 0, 0, 1] + sha256(id), shared: isShared ? [1, 2, 3] : [])
  }

  func next(_ change: (inout RowFacts) -> Void = { _ in }) -> SealedRow {
    var row = self
    var changed = facts ?? RowFacts()
    change(&changed)
    row.version += 1
    row.facts = changed
    row.move(to: changed.collection)
    return row
  }

  /// The next version under the second key of the site.
  var rewrapped: SealedRow {
    var row = next()
    row.sealed[4] = 2
    return row
  }

  mutating func move(to collection: String) {
    facts?.collection = collection
    if kind == .object { shared = collection.isEmpty ? [] : [1, 0, 0, 0, 1] }
  }
}

extension RowCommit {
  init(_ rows: [SealedRow]) { self.init(commitID: SystemEntropy().bytes(16), rows: rows) }
}

extension Channel {
  func commit(_ rows: [SealedRow]) async throws {
    try await ask(MasterCloudMethods.commit, RowCommit(rows))
  }

  func rows(_ selection: ReadRowsRequest.Selection, id: [UInt8] = []) async throws -> [SealedRow] {
    try await collect(MasterCloudMethods.readRows, .init(selection: selection, id: id)).flatMap(
      \.rows)
  }

  /// Sets the removed files of an object. Without files it restores all.
  func remove(_ object: SampleObject, files: [UInt32] = [0]) async throws {
    try await commit(rows(.kind(.object), id: object.id).map { $0.next { $0.removed = files } })
  }
}
