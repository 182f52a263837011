import Base
import DaemonSupport
import ImagePipeline
import Logging
import Messages
import Monitoring
import OwnerCore
import OwnerTraining
import PictureReading
import RPC
import SitePolicy

extension NodeDaemon {
  /// Creates the daemon of an image owner from the configuration file at `path`. Throws if the file
  /// cannot be read or has an invalid setting.
  package static func imageOwner(_ path: String) throws -> NodeDaemon {
    let file = try ConfigurationFile(path: path)
    let settings = try CommonConfiguration.site(file)
    let masters = try file.masters()
    let sealKey = try file.optionalSealKey()
    let modelPath = try file.absolutePath("model")
    let (encoderPath, furtherPaths) = try file.pathOrTable("encoder")
    let detectorFolder =
      try file.optionalAbsolutePath("text_detector") ?? TextDetector.packagedFolder
    let limits = try ImageOwnerLimits(file, spoolFolder: settings.stateDirectory)
    let rules = try file.tables("rules").map { try CollectionRule($0) }
    let pseudonymises = try file.boolean("pseudonymise", default: true)
    let takesSynthetic = try file.boolean("synthetic_pictures", default: false)
    let headApproval = try file.optionalString("approved_head").map { code in
      guard let approval = HeadApproval(code: code, stateDirectory: settings.stateDirectory) else {
        throw file.invalid("approved_head", "give the code from 'sfmedir-learn federation check'")
      }
      return approval
    }
    try file.finish()
    @Sendable func load() throws -> ((ModelSet, TextDetector?), summary: String) {
      let models = try ModelSet(
        modelPath: modelPath, encoderPath: encoderPath, furtherPaths: furtherPaths)
      try ReaderPool.check()
      // The weights may not have been fetched yet. Damaged ones are an error.
      let detector =
        try TextDetector.exists(in: detectorFolder) ? TextDetector(folder: detectorFolder) : nil
      try detector?.check()
      let text = detector.map { "text detector \($0.version)" } ?? "no text detector"
      return ((models, detector), "\(models.summary), \(text)")
    }
    return NodeDaemon(.imageOwner, settings, loading: load) { node, router, loaded in
      let (models, textDetector) = loaded
      let (leader, anyMaster) = try await node.clients(of: masters)
      let keys = try await node.keys(sealedWith: sealKey)
      try await models.checkCodeSpace(with: keys)
      let readers = ReaderPool(workers: limits.workers, logger: node.logger)
      // The command line and the gateway send four files at a time. Readers beyond the number of
      // workers start when files need them.
      await readers.prepare(min(4, limits.workers), with: models.model)
      let owner = ImageOwner(
        identity: node.identity,
        certificateExpiresAt: { node.certificates.identity.expiresAt },
        models: models, readers: readers, keys: keys, master: leader,
        anyMaster: anyMaster, textDetector: textDetector, limits: limits, rules: rules,
        pseudonymises: pseudonymises, takesSynthetic: takesSynthetic,
        headApproval: headApproval, audit: node.audit, logger: node.logger)
      owner.register(on: &router)
      return OwnerServices(owner: owner, readers: readers, node: node)
    }
  }
}

private struct OwnerServices: NodeService {
  let owner: ImageOwner
  let readers: ReaderPool
  let node: Node

  var interceptors: [any ServerInterceptor] { owner.interceptors }
  var facts: Logger.Metadata { owner.facts }

  func start() async {
    owner.start(on: node.workers) { node.runsJobs }
  }

  func purge(through logIndex: UInt64) async throws -> [String] {
    try await owner.purge()
    return []
  }

  func collect(into page: inout MetricsPage) async {
    readers.collect(into: &page)
  }
}

extension ImageOwnerLimits {
  fileprivate init(_ file: ConfigurationFile, spoolFolder: String) throws(ConfigurationError) {
    self.init()
    self.spoolFolder = spoolFolder
    slicesFolder = spoolFolder + "/key-slices"
    wholeFileBytes = try file.integer(
      "whole_file_bytes", default: wholeFileBytes, in: (1 << 20)...(448 << 20))
    workers = try file.integer("workers", default: workers, in: 1...1024)
    recodePerSecond = try file.integer(
      "recode_per_second", default: recodePerSecond, in: 1...10_000)
    removalsPerDay = try file.integer(
      "removals_per_day", default: removalsPerDay, in: 0...1_000_000)
  }
}

extension CollectionRule {
  fileprivate init(_ table: ConfigurationTable) throws(ConfigurationError) {
    // A forgotten condition would share every file.
    guard ["label", "modality", "body_part"].contains(where: table.has) else {
      throw table.invalid("label", "a rule needs label, modality or body_part")
    }
    self.init(
      label: try table.optionalString("label"),
      value: table.has("label") ? try table.string("value") : "",
      modality: try table.optionalString("modality"),
      bodyPart: try table.optionalString("body_part"),
      collection: try table.name("collection"),
      allowsBurntInText: try table.boolean("allow_burnt_in_text", default: false),
      allowsFaces: try table.boolean("allow_faces", default: false))
  }
}
