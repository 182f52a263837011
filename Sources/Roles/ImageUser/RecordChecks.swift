import Base
import Enrollment
import ImageCipher
import ImageEncoder
import ImagePipeline
import Keys
import Logging
import Messages
import PictureReading
import RPC
import Similarity

/// Compares each fetched image with its record once, and reports the owner of a false record.
final class RecordChecks: Sendable {
  /// Both are keyed by a digest of pictures and models, so a change of either repeats the check.
  private struct Results {
    var matching: Set<[UInt8]> = []
    var mismatching: [[UInt8]: RecordMatch] = [:]
    /// Searches check every result of these owners.
    var suspects: Set<String> = []
    /// Owners with an unconfirmed code. Searches by code check their results of unknown models.
    var doubted: Set<String> = []
    /// The number of records with embeddings that were checked, by owner.
    var embedded: [String: Int] = [:]
  }

  private static let maximumResults = 200_000

  private let site: String
  private let models: ModelSource
  private let readers: ReaderPool
  private let audit: (any AuditTrail)?
  private let path: String?
  private let logger: Logger
  private let results = Locked(Results())

  /// - Parameter path: the file that keeps the suspects over restarts, one in each line.
  init(
    site: String, models: ModelSource, readers: ReaderPool, path: String?, audit: (any AuditTrail)?,
    logger: Logger
  ) {
    (self.models, self.readers, self.audit, self.logger) = (models, readers, audit, logger)
    (self.site, self.path) = (site, path)
    let bytes =
      path.flatMap { try? PrivateFile.read($0, maximumBytes: 1 << 20, secret: false) } ?? []
    results.withLock {
      $0.suspects = Set(
        String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init))
    }
  }

  private static func digest(of record: ImageRecord, _ models: ModelSet) -> [UInt8] {
    sha256(
      ImageRecord(imageID: record.imageID, pictures: record.pictures, sealedTag: record.sealedTag)
        .encoded() + models.judgingMark)
  }

  var hasSuspects: Bool { results.withLock { !$0.suspects.isEmpty || !$0.doubted.isEmpty } }

  var suspects: Set<String> { results.withLock { $0.suspects } }

  func isSuspect(owner: String) -> Bool { results.withLock { $0.suspects.contains(owner) } }

  /// Whether a result must be checked even if the reader has not asked for its original.
  func isSuspect(_ record: ImageRecord, byCode: Bool) -> Bool {
    if isSuspect(owner: record.owner) { return true }
    return byCode && results.withLock { $0.doubted.contains(record.owner) }
      && models.set.lacksModel(of: record)
  }

  /// Nil if the record has not been checked.
  func result(for record: ImageRecord) -> RecordMatch? {
    let digest = Self.digest(of: record, models.set)
    return results.withLock { $0.matching.contains(digest) ? .matches : $0.mismatching[digest] }
  }

  func check(_ record: ImageRecord, file: PlainFile, keys: KeySource) async throws -> RecordMatch {
    if record.pictures.isEmpty { return .matches }
    if let known = result(for: record) { return known }
    let file: PictureSource = record.packedFile == nil ? .file(file) : .pack { _ in file }
    let needs = record.pictures.flatMap(\.codes).map {
      KeyNeed.key(.index, version: $0.indexKeyVersion)
    }
    let ring = try await keys.ring(meeting: Set(needs))
    let set = models.set
    var match = RecordMatch.matches
    if let job = RecordMatch.job(for: record, models: set) {
      let reading = try await readers.read(pictures: file, job)
      match = try RecordMatch(record, reading, models: set, keys: ring)
    }
    if match != .otherPicture, match != .unreadable, let encoder = set.encoder,
      try await hasFalseEmbedding(record, file, encoder, ring)
    {
      match = .otherPicture
    }
    if match > .unreadable { try await report(record, match) }
    let digest = Self.digest(of: record, set)
    results.withLock { results in
      if results.matching.count + results.mismatching.count >= Self.maximumResults {
        results = Results(suspects: results.suspects, doubted: results.doubted)
      }
      if match == .matches {
        results.matching.insert(digest)
      } else {
        results.mismatching[digest] = match
      }
      // Earlier checks may have skipped the embeddings of a new suspect.
      if match.isFalse, results.suspects.insert(record.owner).inserted { results.matching = [] }
      if match == .unconfirmedCode { results.doubted.insert(record.owner) }
    }
    if match.isFalse, let path {
      let text = results.withLock { $0.suspects.sorted().joined(separator: "\n") }
      // Without the file, a restart only checks less.
      try? await offload { try PrivateFile.write(Array(text.utf8), to: path) }
    }
    return match
  }

  /// Embeds one key slice again. That takes as long as a query, so of this site's own owners, which
  /// hold its keys anyway, it checks only the first records and then a sample.
  private func hasFalseEmbedding(
    _ record: ImageRecord, _ file: PictureSource, _ encoder: EncoderModel, _ keys: KeyRing
  )
    async throws -> Bool
  {
    let keySlices = record.pictures.filter {
      $0.encoder == encoder.id && !$0.sealedEmbedding.isEmpty
    }
    guard let picture = keySlices.randomElement(), let id = ImageID(record.storedID) else {
      return false
    }
    let isSampled = results.withLock {
      $0.embedded[record.owner, default: 0] += 1
      return $0.embedded[record.owner, default: 0] <= 2 || Int.random(in: 0..<32) == 0
    }
    guard isSampled || Identity.site(of: record.owner) != site || isSuspect(owner: record.owner)
    else { return false }
    let job = ReadJob(.listed, frames: [picture.frame], withEncoderInputs: true)
    guard let input = try await readers.read(pictures: file, job).pictures.first?.encoderInput,
      let actual = try await readers.encode(input, with: encoder, for: nil)?.embedding
    else { return false }
    guard
      let claimed = DescriptorOpener(keys).embedding(
        of: picture, in: id, of: record.collectionName, encoder: encoder.id)
    else { return true }
    return claimed.distance(to: actual) >= Similarity.Likeness.sameEmbeddingBelow
      * Float(encoder.configuration.spread)
  }

  private func report(_ record: ImageRecord, _ match: RecordMatch) async throws {
    guard match.isFalse else {
      try await audit?.record(
        AuditEvent(
          action: "unconfirmed code", images: [record.imageID],
          detail: "\(record.owner) stored a code of a model that this daemon does not have"))
      return
    }
    let part = match == .otherCode ? "code" : "descriptor or embedding"
    logger.error(
      "a record does not match its image",
      metadata: ["owner": "\(record.owner)", "image": "\(record.imageID.hex)", "part": "\(part)"])
    try await audit?.record(
      AuditEvent(
        action: "false record", images: [record.imageID],
        detail: "\(record.owner) stored a \(part) that does not match the image", isAlarm: true))
  }
}
