import Base
import Campaigns
import Enrollment
import Keys
import Messages
import RPC

/// The rules of the model registry (docs/design/models.md).
extension KeyStoreContents {
  /// One officer must not be able to fill the key store, which revocations need.
  private static let maximumRecordBytes = 10 << 20
  private static let maximumSearchModelBytes: UInt64 = 4 << 30
  /// An image has codes of at most this many spaces.
  private static let maximumLiveSpaces = 2

  private(set) var catalog: ModelCatalog {
    get { state.catalog ?? ModelCatalog() }
    set { state.catalog = newValue }
  }

  /// The code spaces that masters accept. Retired ones stay while there is room, so that daemons
  /// that are behind can work.
  func codeSpaces(beside configured: [String]) -> [String] {
    var seen: Set<String> = []
    let all = catalog.live.map(\.codeSpace) + configured + catalog.retiredSpaces.reversed()
    return Array(all.filter { seen.insert($0).inserted }.prefix(KeyDelivery.maximumCodeSpaces))
  }

  /// The authority in use signs each reply, so records outlive authorities.
  func signedRecord(of version: String, at now: UInt64) throws -> ModelRecordReply {
    try ModelRecordReply(stored(version), signedBy: authority(at: now).key)
  }

  func record(of version: String) throws -> ModelRecord {
    try ModelRecord(json: stored(version))
  }

  /// Registers the model. The first model becomes current.
  @discardableResult
  mutating func publish(_ draft: ModelRecord, by officer: String, at now: UInt64) throws
    -> RegisteredModel
  {
    try checkIsLive(draft.codeSpace)
    if let known = catalog[draft.model] { return known }
    try checkAdmission(of: draft)
    var record = draft
    record.generation = UInt32(catalog.models.count { $0.codeSpace == draft.codeSpace } + 1)
    record.madeAt = timeText(milliseconds: now)
    guard let json = try? record.encoded(), catalog.models.count < ModelCatalog.maximumModels,
      state.modelRecords.reduce(json.count, { $0 + $1.count }) <= Self.maximumRecordBytes
    else { throw RPCError(.registryFull, "the registry has no room for this record") }
    let model = RegisteredModel(
      version: record.model, codeSpace: record.codeSpace, generation: record.generation,
      publishedBy: officer, publishedAtMilliseconds: now)
    state.modelRecords.append(json)
    catalog.models.append(model)
    if catalog.activated.isEmpty { catalog.activated = [model.version] }
    advanceCatalog(at: now)
    return model
  }

  /// Registers an encoder or a head. Each site's daemons check the file before they accept it.
  mutating func publish(_ draft: SearchModel, by officer: String, at now: UInt64) throws {
    if catalog.searchModels.contains(where: { $0.version == draft.version }) { return }
    guard ModelRecord.isVersion(draft.version), catalog[draft.version] == nil,
      [.encoder, .head].contains(draft.kind), (1...100).contains(draft.name.utf8.count)
    else { throw RPCError(.invalidArgument, "the model needs a version, a kind and a short name") }
    guard catalog.searchModels.count < ModelCatalog.maximumModels,
      catalog.searchModels.reduce(draft.sizeBytes, { $0 + $1.sizeBytes })
        <= Self.maximumSearchModelBytes
    else { throw RPCError(.registryFull, "the registry has no room for this model") }
    var model = draft
    (model.publishedBy, model.publishedAtMilliseconds) = (officer, now)
    catalog.searchModels.append(model)
    advanceCatalog(at: now)
  }

  /// The size of a published file.
  func sizeBytes(of version: String) throws -> Int {
    try searchModel(version).map { Int($0.sizeBytes) } ?? record(of: version).bytes
  }

  private func searchModel(_ version: String) -> SearchModel? {
    catalog.searchModels.first { $0.version == version }
  }

  mutating func activate(_ request: ActivateModelRequest, at now: UInt64) throws {
    if let version = searchModel(request.version)?.version {
      catalog.activatedSearchModels =
        catalog.activatedSearchModels.filter { $0 != version } + [version]
      return advanceCatalog(at: now)
    }
    let new = try record(of: request.version)
    try checkIsLive(new.codeSpace)
    let lost = try new.lacks(catalog.current.map { try record(of: $0.version).classes } ?? [])
    guard lost.isEmpty || request.dropsClasses else {
      throw RPCError(
        .fewerClasses,
        "the model lacks \(lost.count) classes that the current one knows, such as '\(lost[0])';"
          + " add --drop-classes if no site needs them")
    }
    catalog.activated = catalog.activated.filter { $0 != new.model } + [new.model]
    advanceCatalog(at: now)
  }

  /// Does nothing if `version` was rolled back before.
  mutating func rollBack(from version: String, at now: UInt64) throws {
    if searchModel(version) != nil {
      catalog.activatedSearchModels.removeAll { $0 == version }
      return advanceCatalog(at: now)
    }
    _ = try stored(version)
    guard catalog.activated.contains(version) else { return }
    guard catalog.activated.last == version else {
      throw RPCError(.notCurrent, "another model has been activated in the meantime")
    }
    guard catalog.activated.count > 1 else {
      throw RPCError(.noPreviousModel, "there is no previous model to go back to")
    }
    catalog.activated.removeLast()
    advanceCatalog(at: now)
  }

  mutating func retire(_ request: RetireSpaceRequest, daemons: [DaemonModels], at now: UInt64)
    throws
  {
    let space = request.codeSpace
    guard !catalog.retiredSpaces.contains(space) else { return }
    guard catalog.models.contains(where: { $0.codeSpace == space }) else {
      throw RPCError(.unknownModel, "no published model has this code space")
    }
    guard catalog.current?.codeSpace != space else {
      throw RPCError(.spaceIsCurrent, "\(space) is the code space of the current model")
    }
    let obstacles = daemons.compactMap { $0.obstacle(toRetiring: space) }
    guard obstacles.isEmpty || request.isForced else {
      throw RPCError(
        .spaceInUse, "\(space) may be needed: \(obstacles.prefix(5).joined(separator: "; "))")
    }
    catalog.retiredSpaces.append(space)
    catalog.activated = catalog.activated.filter { catalog[$0]?.codeSpace != space }
    advanceCatalog(at: now)
  }

  /// The figures are the officer's measurement: this daemon has no pictures and runs no network.
  private func checkAdmission(of new: ModelRecord) throws {
    let spaces = Set(catalog.live.map(\.codeSpace))
    guard spaces.union([new.codeSpace]).count <= Self.maximumLiveSpaces else {
      throw RPCError(
        .tooManySpaces, "retire \(spaces.sorted().joined(separator: " or ")) first")
    }
    for peer in catalog.peers(in: new.codeSpace) {
      if let obstacle = new.obstacle(toJoining: try record(of: peer.version)) {
        throw RPCError(
          .notAdmitted,
          "the model does not fit generation \(peer.generation) of \(peer.codeSpace): \(obstacle)")
      }
    }
  }

  private func checkIsLive(_ space: String) throws {
    guard Identity.isName(space) else {
      throw RPCError(.invalidArgument, "the name of the model's code space is not valid")
    }
    guard !catalog.retiredSpaces.contains(space) else {
      throw RPCError(.spaceRetired, "the code space \(space) is retired")
    }
  }

  private func stored(_ version: String) throws -> [UInt8] {
    let found = zip(catalog.models, state.modelRecords).first { $0.0.version == version }
    guard let found else {
      throw RPCError(.unknownModel, "no such model is published")
    }
    return found.1
  }

  private mutating func advanceCatalog(at now: UInt64) {
    catalog.sequence = max(now, catalog.sequence + 1)
    state.changedAtMilliseconds = now
  }
}

extension ModelRecord {
  fileprivate func obstacle(toJoining peer: ModelRecord) -> String? {
    guard bits == peer.bits else { return "its codes have \(bits) bits, not \(peer.bits)" }
    for (name, word) in zip(classes, codewords)
    where zip(peer.classes, peer.codewords).contains(where: { ($0 == name) != ($1 == word) }) {
      return "they differ in the class '\(name)' or its codeword"
    }
    guard let exchange = exchanges.first(where: { $0.model == peer.model }) else {
      return "they were not measured together; publish it again"
    }
    return exchange.isAdmitted
      ? nil
      : "queries lose \(JSONValue(max(exchange.forward, exchange.backward)).text) mAP@100"
        + " among the other model's codes, more than \(Exchange.tolerance)"
  }
}

extension DaemonModels {
  fileprivate func obstacle(toRetiring space: String) -> String? {
    guard let report else { return "\(node) does not report" }
    if report.codeSpace == space { return "\(node) still uses it" }
    guard role == Role.imageOwner.rawValue else { return nil }
    if !report.isCounted { return "\(node) has not counted its images" }
    return report.imagesWithoutCode == 0
      ? nil : "\(node) has \(report.imagesWithoutCode) images without another code"
  }
}
