import Base
import Campaigns
import Federation
import LearningMessages
import Messages

/// The folder of one accepted campaign. Each write is atomic and durable.
struct ParticipantFiles: Sendable {
  private let folder: String
  private var recordPath: String { "\(folder)/membership" }
  private var sumPath: String { "\(folder)/sum" }

  init(in parent: String, campaign: CampaignID) { folder = "\(parent)/\(campaign)" }

  /// The records of all campaigns that were accepted, the newest last.
  static func records(in parent: String) throws -> [StoredMembership] {
    let names = try Runtime.disk.listDirectory(parent)
    let ids: [CampaignID] = names.compactMap { CampaignID([UInt8](hex: $0) ?? []) }
    return try ids.compactMap {
      let files = ParticipantFiles(in: parent, campaign: $0)
      return try files.read(files.recordPath).map { try StoredMembership(decoding: $0) }
    }.sorted { $0.acceptedAt < $1.acceptedAt }
  }

  /// Creates the folder, and deletes the secrets that an interrupted write has left.
  func prepare() throws {
    try Runtime.disk.createSecretDirectory(folder)
    try AtomicFile.removeTemporaryFiles(in: folder)
  }

  func loadSum() throws -> SumParticipant {
    guard var bytes = try read(sumPath) else { return SumParticipant() }
    defer { zero(&bytes) }
    return try SumParticipant(bytes: bytes)
  }

  func save(_ sum: SumParticipant) throws {
    var bytes = sum.bytes
    defer { zero(&bytes) }
    try write(bytes, to: sumPath)
  }

  func save(_ record: StoredMembership) throws { try write(record.encoded(), to: recordPath) }

  /// Writes a file with its digest appended, so that a damaged file is never taken for a consent or
  /// a state.
  private func write(_ bytes: [UInt8], to path: String) throws {
    let file = try AtomicFile(path)
    try file.write(bytes)
    try file.write(sha256(bytes))
    try file.commit()
  }

  private func read(_ path: String) throws -> [UInt8]? {
    guard try Runtime.disk.contains(path) else { return nil }
    var bytes = try Runtime.disk.readSecret(path, maximumBytes: 5 * CampaignTerms.maximumParameters)
    let digest = Array(bytes.suffix(32))
    bytes.removeLast(digest.count)
    guard sha256(bytes) == digest else {
      throw TrainingError.jobFailed(
        "\(path) is damaged; delete its folder, and accept the campaign again")
    }
    return bytes
  }
}

extension StoredMembership {
  var acceptedAt: UInt64 { status?.acceptedAtMilliseconds ?? 0 }
}
