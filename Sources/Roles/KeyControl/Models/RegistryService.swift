import Base
import Campaigns
import Enrollment
import Messages
import RPC

/// Serves the model registry (Protos/models.proto). Records are in the key store, and files in the
/// folder `models`.
final class RegistryService: Sendable {
  private let service: KeyControlService
  private let folder: String
  /// By node, with the time on the monotonic clock.
  private let reports = Locked<[String: (report: ModelReport, at: UInt64)]>([:])
  private let transfers = AdmissionGate(
    name: "transfers of models", places: 64, bytes: 2 * ModelCatalog.maximumFileBytes,
    queueLimit: 256)

  private static let reportLifetimeNanoseconds: UInt64 = 60_000_000_000

  init(_ service: KeyControlService) {
    self.service = service
    folder = service.configuration.common.stateDirectory + "/models"
  }

  private var contents: KeyStoreContents { service.store.contents }

  func register(on router: inout Router) {
    router.unary(ModelRegistryMethods.followModels) { [self] in try follow($0, from: $1.identity) }
    router.unary(ModelRegistryMethods.modelStatus) { [self] _, _ in
      ModelStatusReply(catalog: contents.catalog, daemons: daemons)
    }
    router.unary(ModelRegistryMethods.getModelRecord) { [self] request, context in
      context.audit(detail: request.version.shortened(toBytes: 64))
      return try await transfers.run(for: context.caller) {
        try await offload { [self] in
          try contents.signedRecord(of: request.version, at: service.now)
        }
      }
    }
    router.streaming(ModelRegistryMethods.getModelFile) { [self] call in
      try await withFile(call.receiveMessage().version, call.context) { file in
        try await call.send(ModelFileHeader(sizeBytes: UInt64(file.count)))
        try await call.send(bulk: file)
      }
    }
    router.streaming(ModelRegistryMethods.publishModel) { [self] in try await publish($0) }
    router.unary(ModelRegistryMethods.activateModel) { [self] request, context in
      // Sites that accept later need the file.
      try await withFile(request.version, context) { _ in }
      if request.dropsClasses { context.audit(detail: "may drop classes") }
      return try await change(context) { try $0.activate(request, at: $1) }
    }
    router.unary(ModelRegistryMethods.rollBackModel) { [self] request, context in
      context.audit(detail: request.version.shortened(toBytes: 64))
      return try await change(context) { try $0.rollBack(from: request.version, at: $1) }
    }
    router.unary(ModelRegistryMethods.retireSpace) { [self] request, context in
      context.audit(
        detail: request.codeSpace.shortened(toBytes: 64) + (request.isForced ? ", forced" : ""))
      return try await change(context) { [self] in try $0.retire(request, daemons: daemons, at: $1)
      }
    }
  }

  private func change(
    _ context: CallContext,
    _ body: @escaping @Sendable (inout KeyStoreContents, _ now: UInt64) throws -> Void
  ) async throws -> ModelCatalog {
    try await service.change(context) { contents, now in
      try body(&contents, now)
      return contents.catalog
    }
  }

  private func follow(_ report: ModelReport, from node: Identity) throws -> FollowModelsReply {
    guard report.accepted.count <= 2 * ModelCatalog.maximumModels,
      report.searchModels.count <= ModelCatalog.maximumModels,
      (report.accepted + report.searchModels + [
        report.version, report.secondVersion, report.codeSpace,
      ])
      .allSatisfy({ $0.utf8.count <= 64 })
    else { throw RPCError(.invalidArgument, "the report is too large") }
    var kept = report
    kept.problem = report.problem.shortened(toBytes: 300)
    // All reports must fit one message.
    kept.accepted = report.accepted.map(\.shortVersion)
    reports.withLock { [kept] in $0[node.node] = (kept, service.clock.monotonicNanoseconds()) }
    let catalog = contents.catalog
    return FollowModelsReply(catalog: catalog.sequence == report.sequence ? nil : catalog)
  }

  /// The active owners and users.
  private var daemons: [DaemonModels] {
    let (reports, now) = (reports.withLock { $0 }, service.clock.monotonicNanoseconds())
    return contents.state.members
      .filter { $0.isActive && !$0.roleSet.isDisjoint(with: [.imageOwner, .imageUser]) }
      .sorted { $0.name < $1.name }
      .map { member in
        let fresh = reports[member.name].flatMap {
          now < $0.at + Self.reportLifetimeNanoseconds ? $0.report : nil
        }
        return DaemonModels(node: member.name, role: member.roles, report: fresh)
      }
  }

  private func publish(_ call: ServerCall<PublishModelHeader, RegisteredModel>) async throws {
    let (header, context) = (try await call.receiveMessage(), call.context)
    let record = try await offload { () -> ModelRecord? in
      if header.searchModel != nil { return nil }
      do { return try ModelRecord(json: header.record) } catch {
        throw RPCError(.invalidArgument, "\(error)")
      }
    }
    let entry =
      header.searchModel
      ?? SearchModel(version: record?.model ?? "", sizeBytes: UInt64(record?.bytes ?? 0))
    context.audit(detail: entry.version.shortened(toBytes: 64))
    let (file, pass) = try await call.receiveBulk(
      count: entry.sizeBytes, maximum: ModelCatalog.maximumFileBytes, entering: transfers,
      workBytes: min(Int(clamping: entry.sizeBytes), ModelCatalog.maximumFileBytes))
    defer { pass.leave() }
    guard try await offload({ sha256(file).hex }) == entry.version else {
      throw RPCError(.invalidArgument, "the file does not have the digest in its record")
    }
    let model = try await service.change(context) { [self] contents, now in
      var model = RegisteredModel(version: entry.version)
      if let record {
        model = try contents.publish(record, by: context.identity.name, at: now)
      } else {
        try contents.publish(entry, by: context.identity.name, at: now)
      }
      // After the rules, so that a refused model leaves no file, and before the key store names it.
      try PrivateFile.makeDirectory(folder)
      try AtomicFile.removeTemporaryFiles(in: folder)
      try PrivateFile.write(file, to: path(of: entry.version))
      return model
    }
    try await call.send(model)
  }

  private func withFile(
    _ version: String, _ context: CallContext, _ body: ([UInt8]) async throws -> Void
  ) async throws {
    context.audit(detail: version.shortened(toBytes: 64))
    let size = try await transfers.run(for: context.caller) {
      try await offload { [self] in try contents.sizeBytes(of: version) }
    }
    let pass = try await transfers.enter(sizeBytes: size, for: context.caller)
    defer { pass.leave() }
    let file = try await offload { [self] in
      ModelRecord.file(at: path(of: version), of: version, maximumBytes: size)
    }
    guard let file else {
      throw RPCError(
        .modelFileLost,
        "the registry's file of \(version.shortVersion) is missing or damaged; publish it again")
    }
    try await body(file)
  }

  private func path(of version: String) -> String { "\(folder)/\(version).safetensors" }
}
