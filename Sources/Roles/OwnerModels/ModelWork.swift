import Base
import Logging
import Messages
import OwnerCore
import RPC

/// What the jobs for codes and embeddings share.
struct ModelWork: Sendable {
  let owner: Owner
  let slices: FurtherSlices
  let survey = EncoderSurvey()
  /// Lets one batch run at a time. Otherwise two jobs would embed the same series, and make each
  /// other's changes fail.
  private let turn = AdmissionGate(name: "models", places: 1, bytes: 1, queueLimit: .max)
  /// The masters' last count.
  private let counts = Locked<[CodingCount]>([])
  /// The number of times that this process has sent new codes or embeddings for each object.
  private let recodings = Locked<[ObjectID?: UInt8]>([:])

  /// The most re-codings of one object by this process. Without a limit, two owners with different
  /// models would replace each other's work for ever.
  private static let maximumRecodings: UInt8 = 4

  func inTurn(_ body: () async throws -> Void) async throws {
    let pass = try await turn.enter()
    defer { pass.leave() }
    try await body()
  }

  // MARK: Counting

  func needsCodes(_ coding: Coding) -> Bool { coding.model != owner.models.model.id }

  func needsEmbeddings(_ coding: Coding) -> Bool {
    owner.models.encoder != nil && !owner.models.encoders.embeds(by: coding.encoder)
  }

  func note(_ new: [CodingCount]) {
    counts.withLock { $0 = new }
    survey.notice(new, of: owner.models.encoders)
  }

  @discardableResult
  func count() async throws -> [CodingCount] {
    let new = try await owner.codingCounts()
    note(new)
    return new
  }

  /// The site's files whose codes or embeddings are not those of its models, by the last count.
  var filesLeft: (toRecode: UInt64, toEmbed: UInt64) {
    let all = counts.withLock { $0 }
    let surveyed = survey.filesLeft(in: all, of: owner.models.encoders)
    return (all.files(where: needsCodes), all.files(where: needsEmbeddings) + surveyed)
  }

  // MARK: Changing

  /// Returns the records that this process has not re-coded too often.
  func stillRecodable(_ all: [ObjectRecord]) -> [ObjectRecord] {
    let records = recodings.withLock { counts in
      all.filter { counts[ObjectID($0.objectID)] != Self.maximumRecodings }
    }
    if records.count < all.count {
      owner.logger.warning("codes keep changing back; give all owners of the site the same models")
    }
    return records
  }

  /// Sends newly computed codes or embeddings, and counts them in `recodings`.
  func setNewCodes(_ objects: [RecodedObject]) async throws {
    guard try await owner.setCodes(objects) > 0 else { return }
    recodings.withLock { counts in
      for id in objects.map({ ObjectID($0.objectID) }) {
        counts[id] = min(Self.maximumRecodings, counts[id, default: 0] + 1)
      }
    }
  }
}

extension [CodingCount] {
  /// Returns the number of files with these codings.
  func files(where matches: (Coding) -> Bool) -> UInt64 {
    // The limit keeps a master's numbers from overflowing the sum.
    filter { $0.coding.map(matches) == true }.reduce(0) { $0 + Swift.min($1.files, 1 << 40) }
  }
}
