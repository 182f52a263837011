import Base
import Campaigns
import Enrollment
import Messages
import RPC

/// The calls with which a site's administrator examines and accepts a model.
extension ModelFollower {
  /// Measures the model file at a path on the site's pictures. Returns nil if there are none.
  public typealias Measure = @Sendable (String) async throws -> SiteFigures?

  /// The server must have a `SiteGate`, so that no other site can accept for this one.
  public func register(on router: inout Router, measure: @escaping Measure = { _ in nil }) {
    let gate = AdmissionGate(name: "checks of models", places: 2, bytes: 1, queueLimit: 8)
    router.unary(SiteModelsMethods.offerModel) { [self] request, context in
      try await gate.run(for: context.caller) {
        if let checked = try await searchModel(request.version) {
          context.audit(detail: checked.entry.version)
          return ModelOffer(searchModel: checked.entry, description: checked.summary)
        }
        let record = try await offer(request.version)
        context.audit(detail: record.model)
        return ModelOffer(record: try record.encoded(), versionInUse: models.set.current.version)
      }
    }
    router.streaming(SiteModelsMethods.copyModel) { [self] call in
      let version = try await call.receiveMessage().version
      try await gate.run(for: call.context.caller) {
        let file = try await locate(version, call.context).file
        try await call.send(ModelFileHeader(sizeBytes: UInt64(file.count)))
        try await call.send(bulk: file)
      }
    }
    router.unary(SiteModelsMethods.measureModel) { [self] request, context in
      let figures = try await gate.run(for: context.caller) {
        try await measure(locate(request.version, context).path)
      }
      guard let figures else {
        throw RPCError(
          .noSitePictures, "the daemon has no [training]; name pictures with --data DIR")
      }
      func millionths(_ value: Double) -> UInt32 { value > 0 ? UInt32(min(value, 1) * 1e6) : 0 }
      return SiteModelFigures(
        pictures: UInt32(clamping: figures.queries), clean: millionths(figures.clean),
        attacked: millionths(figures.attacked))
    }
    router.unary(SiteModelsMethods.acceptModel) { [self] request, context in
      context.audit(detail: "\(request.version) \(request.figures)".shortened(toBytes: 300))
      try await gate.run(for: context.caller) { try await accept(request.version) }
      return report
    }
  }

  func accept(_ version: String) async throws {
    // With a part of the digest, the registry could put another model in its place.
    guard ModelRecord.isVersion(version) else {
      throw RPCError(.invalidArgument, "a model is accepted by all 64 digits of its version")
    }
    if try await searchModel(version) == nil { _ = try await offer(version) }
    try await change(accepting: version)
  }

  /// Nil unless the digits name an encoder or a head.
  private func searchModel(_ digits: String) async throws -> CheckedSearchModel? {
    if catalog[digits] == nil { await exchange() }
    guard let entry = catalog.searchModel(startingWith: digits) else { return nil }
    return try await folder.obtain(entry)
  }

  private func offer(_ digits: String) async throws -> ModelRecord {
    let entry = try catalog.model(startingWith: digits)
    guard catalog.live.contains(entry) else {
      throw RPCError(.spaceRetired, "the model's code space is retired")
    }
    return try await folder.obtain(entry).record
  }

  private func locate(_ version: String, _ context: CallContext) async throws -> (
    path: String, file: [UInt8]
  ) {
    guard ModelRecord.isVersion(version) else {
      throw RPCError(.invalidArgument, "a model's version has 64 hexadecimal digits")
    }
    context.audit(detail: version)
    return try await offload { [folder] in
      for path in [folder.filePath(version), folder.configuredPath] {
        if let file = ModelRecord.file(at: path, of: version) { return (path, file) }
      }
      throw RPCError(.notFound, "the daemon has no file of the model \(version.shortVersion)")
    }
  }
}
