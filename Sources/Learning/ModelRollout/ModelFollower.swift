import Base
import Campaigns
import DaemonSupport
import Enrollment
import ImageEncoder
import ImagePipeline
import Logging
import Messages
import RPC
import Similarity

/// Follows the registry in an owner's or user's daemon, within what the site has accepted
/// (docs/design/models.md).
public final class ModelFollower: Sendable {
  private struct State {
    /// Invariant: it is on disk, and so are the models that it chooses.
    var applied = SiteModelState()
    /// The newest catalog. It differs from the applied one while a model cannot be fetched.
    var catalog = ModelCatalog()
    var loaded: [String: CheckedModel] = [:]
    /// Those in use.
    var searchModels: [CheckedSearchModel] = []
    var problem = ""
    /// After a failure, the same catalog is not tried before this time.
    var retryAt = ContinuousClock.now
  }

  let folder: ModelFolder
  let models: ModelSource
  private let configured: HashModel
  private let configuredEncoder: EncoderModel?
  /// Whether to load the models of other sites too, with which a user checks their records.
  private let checksRecords: Bool
  private let audit: any AuditTrail
  private let logger: Logger
  private let state = Locked(State())
  private let changes = AdmissionGate(name: "model changes", places: 1, bytes: 1, queueLimit: 16)

  private static let retryInterval = Duration.seconds(15)

  /// Restores the models that the daemon used last. This needs no registry unless a file is lost.
  ///
  /// - Parameter models: has the model in `configuredPath`.
  public convenience init(_ node: Node, models: ModelSource, configuredPath: String) async throws {
    let folder = ModelFolder(
      path: node.settings.stateDirectory + "/models", configuredPath: configuredPath,
      registry: node.keyControlChannel(), authorities: { node.certificates.authorities })
    try await self.init(
      folder, models: models, checksRecords: node.identity.role == .imageUser, audit: node.audit,
      logger: node.logger)
  }

  init(
    _ folder: ModelFolder, models: ModelSource, checksRecords: Bool, audit: any AuditTrail,
    logger: Logger
  ) async throws {
    (self.folder, self.models, self.checksRecords) = (folder, models, checksRecords)
    (self.audit, self.logger, configured) = (audit, logger, models.set.current)
    configuredEncoder = models.set.encoder
    let stored = try await offload { try folder.open() }
    state.withLock { $0 = State(applied: stored, catalog: stored.catalog ?? ModelCatalog()) }
    try await apply()
  }

  public func start(on workers: Workers) {
    workers.start(Worker("models", every: .seconds(1))) {
      await self.follow()
      return .idle
    }
  }

  var catalog: ModelCatalog { state.withLock { $0.catalog } }

  var report: ModelReport {
    // In this order, so that the models are never older than the sequence.
    let (applied, problem) = state.withLock { ($0.applied, $0.problem) }
    let (set, backlog) = (models.set, models.backlog)
    return ModelReport(
      sequence: applied.catalog?.sequence ?? 0, version: set.current.version,
      codeSpace: set.current.codeSpace, secondVersion: set.second?.version ?? "",
      accepted: applied.accepted.filter {
        applied.catalog?[$0] != nil || applied.catalog?.searchModel(startingWith: $0) != nil
      }, isCounted: backlog != nil,
      imagesToRecode: backlog?.imagesToRecode ?? 0,
      imagesWithoutCode: backlog?.imagesWithoutCode ?? 0, problem: problem,
      searchModels: set.searchVersions.map(\.shortVersion),
      imagesToEmbed: backlog?.imagesToEmbed ?? 0)
  }

  /// Reports to the registry once and applies its catalog. After a failure the models stay.
  func follow() async {
    var problem = await exchange()
    guard state.withLock({ $0.retryAt <= .now }) else { return }
    do {
      try await change()
      try await loadExtras()
    } catch {
      problem = (error as? RPCError)?.message ?? "\(error)"
      state.withLock { $0.retryAt = .now + Self.retryInterval }
    }
    if problem == nil, models.set.retiredSpaces.contains(models.set.current.codeSpace) {
      problem = "its code space is retired; the site must accept the current model"
    }
    let before = state.withLock { Swift.exchange(&$0.problem, with: problem ?? "") }
    if let problem, problem != before, !Task.isCancelled {
      logger.warning("cannot follow the model registry", metadata: ["reason": "\(problem)"])
    }
  }

  /// Sends the report and takes a new catalog. Returns why it was not taken.
  @discardableResult
  func exchange() async -> String? {
    // The bulletins' watch logs it if the key control entity does not answer.
    let reply = try? await folder.registry.unary(
      ModelRegistryMethods.followModels, report, CallOptions(timeout: .seconds(10)))
    guard let new = reply?.catalog else { return nil }
    // Versions become file names. A sequence in the far future would block all later catalogs.
    guard
      max(
        new.models.count, new.activated.count, new.retiredSpaces.count, new.searchModels.count,
        new.activatedSearchModels.count) <= ModelCatalog.maximumModels,
      (new.models.map(\.version) + new.searchModels.map(\.version)).allSatisfy(
        ModelRecord.isVersion),
      Set(new.models.map(\.version)).count == new.models.count,
      new.sequence <= SystemClock().wallMilliseconds() + 86_400_000
    else { return "the catalog is not valid" }
    return state.withLock { state in
      if new.sequence > state.catalog.sequence { (state.catalog, state.retryAt) = (new, .now) }
      return new.sequence == state.catalog.sequence
        ? nil : "the registry is an older copy; publish and activate the right model again"
    }
  }

  /// Applies the newest catalog, and records a change of the models.
  func change(accepting version: String? = nil) async throws {
    let pass = try await changes.enter()
    defer { pass.leave() }
    let before = models.set.stored.map(\.version) + models.set.searchVersions
    guard try await apply(accepting: version) else { return }
    let now = models.set.stored.map(\.version) + models.set.searchVersions
    if now != before {
      let versions = now.joined(separator: " and ")
      logger.notice("model changed", metadata: ["model": "\(versions)"])
      try await audit.record(AuditEvent(action: "changed model", detail: versions))
    }
    // Confirm at once, because an officer may wait for it.
    await exchange()
  }

  /// Returns whether the state on disk has changed.
  @discardableResult
  private func apply(accepting version: String? = nil) async throws -> Bool {
    let (old, catalog) = state.withLock { ($0.applied, $0.catalog) }
    guard !catalog.models.isEmpty || !catalog.searchModels.isEmpty else { return false }
    // A rollback to the configured model stays possible after a package has replaced its file.
    let added = [version, catalog[configured.version]?.version].compactMap { $0 }
    let new = SiteModelState(catalog: catalog, accepted: Set(old.accepted + added).sorted())
    let choice = ModelChoice(
      catalog, accepted: new.accepted,
      configured: RegisteredModel(version: configured.version, codeSpace: configured.codeSpace))
    var chosen: [HashModel] = []
    for entry in choice.models {
      chosen.append(entry.version == configured.version ? configured : try await load(entry).model)
    }
    let searchModels = try await searchModels(of: catalog, accepted: new.accepted)
    if new != old { try await offload { [folder] in try folder.store(new) } }
    var set = ModelSet(chosen[0], encoder: configuredEncoder)
    for case .encoder(let encoder) in searchModels { set.encoder = encoder }
    for case .head(let head, _) in searchModels
    where set.encoder?.version.hasPrefix(head.encoder) == true {
      set.pooledHeads.append(head)
    }
    (set.second, set.searchesSecond) = (chosen.dropFirst().first, choice.searchesSecond)
    set.retiredSpaces = Set(catalog.retiredSpaces)
    let kept = (choice.models + extras).map(\.version)
    state.withLock { state in
      state.loaded = state.loaded.filter { kept.contains($0.key) }
      set.others = [configured] + state.loaded.values.map(\.model)
      for model in chosen {
        set.translations[model.codeSpace] = state.loaded[model.version]?.record.translation
      }
      models.replace(with: set)
      (state.applied, state.searchModels) = (new, searchModels)
    }
    return new != old
  }

  /// The encoder and the heads to use. The site has accepted its configured encoder by naming it.
  private func searchModels(of catalog: ModelCatalog, accepted: [String]) async throws
    -> [CheckedSearchModel]
  {
    let entries = catalog.currentSearchModels {
      (accepted.contains($0.version) || $0.version == configuredEncoder?.version)
        && ($0.kind == .encoder || checksRecords)
    }
    let known =
      state.withLock { $0.searchModels } + (configuredEncoder.map { [.encoder($0)] } ?? [])
    var chosen: [CheckedSearchModel] = []
    for entry in entries {
      if let model = known.first(where: { $0.entry.version == entry.version }) {
        chosen.append(model)
      } else {
        chosen.append(try await folder.obtain(entry))
      }
    }
    return chosen
  }

  /// The models that the daemon should have, but for which no switch waits.
  private var extras: [RegisteredModel] {
    let catalog = self.catalog
    return catalog.live.filter { $0.version == configured.version }
      + (checksRecords ? catalog.recent : [])
  }

  /// One model that fails does not keep the others out.
  private func loadExtras() async throws {
    var failure: (any Error)?
    for entry in extras where state.withLock({ $0.loaded[entry.version] == nil }) {
      do {
        _ = try await load(entry)
        try await change()
      } catch { failure = error }
    }
    if let failure { throw failure }
  }

  private func load(_ entry: RegisteredModel) async throws -> CheckedModel {
    let known = state.withLock { $0.loaded[entry.version] }
    if let known, known.model.codeSpace == entry.codeSpace { return known }
    let model = try await folder.obtain(entry)
    state.withLock { $0.loaded[entry.version] = model }
    return model
  }
}

extension ModelSet {
  fileprivate var searchVersions: [String] {
    (encoder.map { [$0.version] } ?? []) + pooledHeads.map(\.version)
  }
}
