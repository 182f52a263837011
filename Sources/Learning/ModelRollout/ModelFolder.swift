import Base
import Campaigns
import Enrollment
import Messages
import RPC
import Similarity

/// A daemon's folder `models`: its state, and the records and files that it has checked.
struct ModelFolder: Sendable {
  let path: String
  /// The model of the configuration file. The site has accepted it by naming it there.
  let configuredPath: String
  let registry: Channel
  let authorities: @Sendable () -> [Certificate]

  func filePath(_ version: String) -> String { "\(path)/\(version).safetensors" }
  private func recordPath(_ version: String) -> String { "\(path)/\(version).json" }
  private var statePath: String { "\(path)/state" }

  /// Blocks.
  func open() throws -> SiteModelState {
    try PrivateFile.makeDirectory(path)
    try AtomicFile.removeTemporaryFiles(in: path)
    guard try PrivateFile.isThere(statePath) else { return SiteModelState() }
    let bytes = try PrivateFile.read(statePath, maximumBytes: 4 << 20, secret: false)
    let body = Array(bytes.dropFirst(32))
    guard bytes.starts(with: sha256(body)), let state = try? SiteModelState(decoding: body) else {
      throw RPCError(.dataLoss, "\(statePath) is damaged; remove it and accept the models again")
    }
    return state
  }

  /// Also removes the models of retired code spaces. Blocks.
  func store(_ state: SiteModelState) throws {
    let body = state.encoded()
    try PrivateFile.write(sha256(body) + body, to: statePath)
    guard let catalog = state.catalog else { return }
    for model in catalog.models where catalog.retiredSpaces.contains(model.codeSpace) {
      // Most of them were removed before.
      try? PrivateFile.remove(filePath(model.version))
      try? PrivateFile.remove(recordPath(model.version))
    }
  }

  /// Reads a model. If it is missing or damaged, fetches it from the registry and stores it.
  func obtain(_ entry: RegisteredModel) async throws -> CheckedModel {
    let version = entry.version
    // The signature was checked before it was stored. Its authority may have ended since.
    let stored = try? await offload {
      let json = try RegularFile.contents(
        of: recordPath(version), maximumBytes: ModelRecord.maximumBytes)
      return try ModelRecord.file(at: filePath(version), of: version).map {
        try CheckedModel(entry, json: json, file: $0)
      }
    }
    if let stored { return stored }
    let reply = try await registry.unary(
      ModelRegistryMethods.getModelRecord, ModelVersionRequest(version: version),
      CallOptions(timeout: .seconds(30)))
    guard let json = try await offload({ reply.verified(by: authorities()) }) else {
      throw RPCError.invalidModel(version, "the signature of its record is not valid")
    }
    let own = try await offload { ModelRecord.file(at: configuredPath, of: version) }
    let file = if let own { own } else { try await registry.modelFile(version) }
    return try await offload {
      let checked = try CheckedModel(entry, json: json, file: file)
      try PrivateFile.write(file, to: filePath(version))
      try PrivateFile.write(json, to: recordPath(version))
      return checked
    }
  }

  /// The same for an encoder or a head.
  func obtain(_ entry: SearchModel) async throws -> CheckedSearchModel {
    let (version, path) = (entry.version, filePath(entry.version))
    let stored = try await offload {
      ModelRecord.file(at: path, of: version, maximumBytes: ModelCatalog.maximumFileBytes)
    }
    let file = if let stored { stored } else { try await registry.modelFile(version) }
    return try await offload {
      let checked: CheckedSearchModel?
      do { checked = try CheckedSearchModel(file: file) } catch {
        throw RPCError.invalidModel(version, "\(error)")
      }
      guard let checked, checked.entry.kind == entry.kind, checked.entry.name == entry.name else {
        throw RPCError.invalidModel(version, "its entry describes another model")
      }
      if stored == nil { try PrivateFile.write(file, to: path) }
      return checked
    }
  }
}

/// A model that agrees with its record.
struct CheckedModel: Sendable {
  let record: ModelRecord
  let model: HashModel

  /// Processors round differently.
  private static let probeTolerance = 2

  /// Runs the network.
  init(_ entry: RegisteredModel, json: [UInt8], file: [UInt8]) throws(RPCError) {
    do {
      record = try ModelRecord(json: json)
      model = try HashModel(safetensors: file, name: "file")
    } catch { throw .invalidModel(entry.version, "\(error)") }
    guard record.model == model.version, record.bits == model.codeBits,
      record.codeSpace == model.codeSpace, entry.codeSpace == model.codeSpace
    else { throw .invalidModel(entry.version, "its record describes another model") }
    let isNear = model.probe.elementsEqual(record.probe) {
      abs(Int($0) - Int($1)) <= Self.probeTolerance
    }
    guard isNear else {
      throw .invalidModel(entry.version, "it gives another result for the known picture here")
    }
  }
}

extension ModelRecord {
  /// For each distance, 65535 times the share of the pairs of different classes, made monotone.
  var translation: [UInt16] {
    distances.reduce(into: []) { $0.append(max($0.last ?? 0, UInt16(65535 * (1 - $1)))) }
  }
}
