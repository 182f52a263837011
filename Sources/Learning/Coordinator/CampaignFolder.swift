import Base
import Campaigns
import Federation
import Glibc
import LearningMessages
import Messages

/// The files of one campaign. All calls block.
///
/// The file `state` names the other files, which never change. One rename replaces it,
/// so after a crash the folder has all of a commit or nothing of it. Each file ends
/// with its CRC32C.
final class CampaignFolder {
  struct Damage: Error, CustomStringConvertible {
    let description: String
  }

  /// The disk space that commits leave free for the audit journal and the certificate.
  static let reserveBytes = 64 << 20
  private static let maximumFileBytes = 16 * CampaignTerms.maximumParameters
  private static let version: UInt32 = 2
  private static let stateFile = "state"

  private let path: String
  private let disk: any Disk
  /// The number of the last commit. Failed commits use up a number too, because they may be on the
  /// disk.
  private var lastNumber: UInt64 = 0
  /// The number of the commit that wrote each file, by the name of its part.
  private var parts: [String: UInt64] = [:]
  private var saved: (participants: CampaignParticipants, history: [RoundRecord], sum: [UInt8])?

  init(_ path: String, disk: any Disk) {
    self.path = path
    self.disk = disk
  }

  /// Reads the campaign, or returns nil if a crash came before the first commit.
  func load() throws -> Campaign? {
    guard try disk.listDirectory(path).contains(Self.stateFile) else { return nil }
    // A killed process may have renamed the file only in the page cache.
    try disk.synchronizeDirectory(path)
    let bytes = try read(Self.stateFile)
    guard let commit = try? StoredCommit(decoding: bytes, memoryLimitBytes: Self.maximumFileBytes)
    else { throw damage(Self.stateFile) }
    lastNumber = commit.number
    for part in commit.parts { parts[part.name] = part.commit }
    let terms = try CampaignTerms(parsing: read(part: "terms"))
    guard commit.version == Self.version, let stored = commit.campaign,
      let summary = stored.summary, let facts = stored.model,
      let attendance = stored.order, path.hasSuffix("/\(terms.name)"),
      summary.stage < terms.stages.count || summary.state == .finished
    else { throw damage(Self.stateFile) }
    var campaign = try Campaign(
      terms: terms, summary: summary,
      participants: CampaignParticipants(StoredConsents(decoding: read(part: "consents"))),
      model: Campaign.Checkpoint(facts: facts, values: CommonModel(parameters: [])),
      attendance: attendance, declines: stored.declines,
      history: StoredHistory(decoding: read(part: "history")).rounds, failures: stored.failures,
      rollbacks: stored.rollbacks)
    if !campaign.hasEnded {
      let count = Int(summary.parameterCount)
      campaign.model = try checkpoint(facts, count: count)
      campaign.previous = try stored.previous.map { try checkpoint($0, count: count) }
    }
    let vector = parts["sum"] == nil ? [] : try read(part: "sum")
    campaign.round = try commit.round.map { try SavedRound(state: $0, vector: vector).restored() }
    saved = (campaign.participants, campaign.history, vector)
    removeUnusedFiles()
    return campaign
  }

  /// Writes the campaign and the stage results among the actions, and returns when they are
  /// durable.
  func save(_ campaign: Campaign, after actions: [Campaign.Action] = []) throws {
    var new: [String: [UInt8]] = [:]
    if saved == nil {
      for folder in [path.parentFolder, path] {
        _ = try disk.createDirectory(folder)
        try disk.synchronizeDirectory(folder.parentFolder)
      }
      removeUnusedFiles()
      new["terms"] = campaign.terms.bytes
    }
    if campaign.participants != saved?.participants {
      new["consents"] = campaign.participants.stored.encoded()
    }
    if campaign.history != saved?.history {
      new["history"] = StoredHistory(rounds: campaign.history).encoded()
    }
    for case .keep(let stage, let result) in actions {
      new["result-\(stage)"] = ParameterBytes.encode(result)
    }
    var kept = parts.filter { !$0.key.hasPrefix("model-") }
    for case let model? in [campaign.model, campaign.previous] where !campaign.hasEnded {
      let name = "model-\(model.facts.round)"
      let values = model.values
      kept[name] = parts[name]
      if kept[name] == nil {
        new[name] = ParameterBytes.encode(values.parameters + values.velocity + values.average)
      }
    }
    let round = campaign.round.map(SavedRound.init)
    let sum = round?.vector ?? []
    if sum.isEmpty { kept["sum"] = nil } else if sum != saved?.sum { new["sum"] = sum }
    let state = StoredCommit(campaign: campaign.stored, round: round?.state, version: Self.version)
    try commit(state, keeping: kept, adding: new)
    saved = (campaign.participants, campaign.history, sum)
    removeUnusedFiles()
  }

  /// The parameters with which a stage ended.
  func result(ofStage stage: UInt32) throws -> [UInt8]? {
    try parts["result-\(stage)"].map { try read("result-\(stage).\($0)") }
  }

  private func commit(
    _ state: StoredCommit, keeping kept: [String: UInt64], adding new: [String: [UInt8]]
  ) throws {
    lastNumber += 1
    let next = kept.merging(new.mapValues { _ in lastNumber }) { $1 }
    var state = state
    var files = new
    state.number = lastNumber
    state.parts = next.sorted { $0.key < $1.key }.map { StoredPart(name: $0.key, commit: $0.value) }
    files[Self.stateFile] = state.encoded()
    let needed = files.values.reduce(Self.reserveBytes) { $0 + $1.count }
    guard try disk.freeSpaceBytes(path) >= needed else {
      throw DiskError(operation: .write, path: path, code: ENOSPC)
    }
    do {
      for (name, bytes) in files { try write(bytes, to: "\(name).\(lastNumber)") }
      if !new.isEmpty { try disk.synchronizeDirectory(path) }
    } catch {
      for name in files.keys { try? disk.remove("\(path)/\(name).\(lastNumber)") }
      throw error
    }
    try disk.rename("\(path)/\(Self.stateFile).\(lastNumber)", to: "\(path)/\(Self.stateFile)")
    try disk.synchronizeDirectory(path)
    parts = next
  }

  /// Deletes the files that `state` does not name. If a removal fails, the next commit tries again.
  private func removeUnusedFiles() {
    let used = parts.isEmpty ? [] : parts.map { "\($0.key).\($0.value)" } + [Self.stateFile]
    for name in (try? disk.listDirectory(path)) ?? [] where !used.contains(name) {
      try? disk.remove("\(path)/\(name)")
    }
  }

  private func checkpoint(_ facts: StoredModel, count: Int) throws -> Campaign.Checkpoint {
    let name = "model-\(facts.round)"
    guard let all = ParameterBytes.decode(try read(part: name)), all.count == 3 * count else {
      throw damage(name)
    }
    var values = CommonModel(parameters: Array(all[..<count]))
    values.velocity = Array(all[count..<2 * count])
    values.average = Array(all[(2 * count)...])
    values.rounds = Int(facts.position)
    return Campaign.Checkpoint(facts: facts, values: values)
  }

  private func write(_ bytes: [UInt8], to name: String) throws {
    let file = try disk.open("\(path)/\(name)", mode: .createNew)
    if !bytes.isEmpty { try file.write(bytes, at: 0) }
    try file.write(Self.checksum(of: bytes), at: UInt64(bytes.count))
    try file.synchronize()
  }

  private func read(part name: String) throws -> [UInt8] {
    guard let number = parts[name] else { throw damage(Self.stateFile) }
    return try read("\(name).\(number)")
  }

  private func read(_ name: String) throws -> [UInt8] {
    let file = try disk.open("\(path)/\(name)", mode: .readOnly)
    let size = try file.sizeBytes()
    guard size >= 4, size <= Self.maximumFileBytes else { throw damage(name) }
    let bytes = try file.read(at: 0, count: Int(size - 4))
    guard try file.read(at: size - 4, count: 4) == Self.checksum(of: bytes) else {
      throw damage(name)
    }
    return bytes
  }

  private static func checksum(of bytes: [UInt8]) -> [UInt8] {
    withUnsafeBytes(of: Checksum.crc32c(bytes).bigEndian) { Array($0) }
  }

  private func damage(_ name: String) -> Damage {
    Damage(description: "\(path)/\(name) is damaged")
  }
}
