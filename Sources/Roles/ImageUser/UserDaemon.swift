import Base
import DaemonSupport
import ImagePipeline
import Logging
import Messages
import ModelRollout
import Monitoring
import PictureReading
import RPC

extension NodeDaemon {
  /// Reads the configuration file of an image user.
  package static func imageUser(_ path: String) throws -> NodeDaemon {
    let file = try ConfigurationFile(path: path)
    let settings = try CommonConfiguration(file)
    let masters = try file.masters(isRequired: true)
    let modelPath = try file.absolutePath("model")
    let encoderPath = try file.optionalAbsolutePath("encoder")
    let limits = try ImageUserLimits(file)
    let summaryLabels = Set(try file.has("summary_labels") ? file.strings("summary_labels") : [])
    let web = try WebSettings.read(file)
    try file.finish()
    @Sendable func load() throws -> (ModelSource, summary: String) {
      let models = try ModelSource(modelPath: modelPath, encoderPath: encoderPath)
      try ReaderPool.check()
      return (models, models.summary)
    }
    return NodeDaemon(.imageUser, settings, loading: load) { node, router, models in
      let (leader, anyMaster) = node.clients(of: masters)
      let follower = try await ModelFollower(node, models: models, configuredPath: modelPath)
      let readers = ReaderPool(workers: limits.workers, logger: node.logger)
      await readers.prepare(1, with: models.set.searched, encoder: models.set.encoder)
      let user = ImageUser(
        identity: node.identity,
        certificateExpiresAtMilliseconds: {
          node.certificates.identity.expiresAtMilliseconds
        }, models: models, readers: readers, keys: try await node.keys(), master: leader,
        anyMaster: anyMaster, limits: limits,
        indexPath: settings.stateDirectory + "/pictures.index", summaryLabels: summaryLabels,
        audit: node.audit,
        logger: node.logger)
      let page = try await offload {
        try web.map {
          try WebPage(
            $0, user: user, stateDirectory: settings.stateDirectory,
            authorityPEM: node.certificates.identity.credentials.authorityPEM,
            auditor: node.auditor, group: node.group)
        }
      }
      user.register(on: &router, page: page)
      follower.register(on: &router)
      return UserService(
        user: user, page: page, follower: follower, readers: readers, workers: node.workers)
    }
  }
}

/// The image user and its page.
private struct UserService: NodeService {
  let user: ImageUser
  let page: WebPage?
  let follower: ModelFollower
  let readers: ReaderPool
  let workers: Workers

  var interceptors: [any ServerInterceptor] { user.interceptors }

  var facts: Logger.Metadata {
    var facts = user.facts
    facts["page"] = page.map { .string($0.origin) }
    return facts
  }

  func start() {
    user.start(on: workers)
    follower.start(on: workers)
    page?.start()
  }

  func reload() async { try? await offload { if let page { page.reload() } } }
  func handOver() { page?.stop() }
  func collect(into metrics: inout MetricsPage) { readers.collect(into: &metrics) }
  func follow(_ bulletin: Bulletin) { page?.follow(bulletin) }

  func purge(through logIndex: UInt64) async throws -> [String] {
    page?.purge()
    return try await user.purge(through: logIndex)
  }
}

extension WebSettings {
  /// Nil if the file has no table `[web]`.
  fileprivate static func read(_ file: ConfigurationFile) throws(ConfigurationError) -> WebSettings?
  {
    guard file.has("web") else { return nil }
    let web = try file.table("web")
    var tls: TLS?
    if ["host", "certificate_file", "key_file"].contains(where: web.has) {
      tls = try TLS(
        host: web.string("host"), certificatePath: web.absolutePath("certificate_file"),
        keyPath: web.absolutePath("key_file"))
    }
    let ohif = try web.optionalAbsolutePath("ohif_directory")
    if let ohif, !PrivateFile.exists(ohif + "/index.html") {
      throw web.invalid("ohif_directory", "it has no index.html; name a build of OHIF")
    }
    guard let settings = WebSettings(listen: try web.address("listen"), tls: tls, ohifFolder: ohif)
    else {
      throw web.invalid(
        "listen", "use 127.0.0.1 or [::1], or set host, certificate_file and key_file for TLS")
    }
    return settings
  }
}

extension ImageUserLimits {
  fileprivate init(_ file: ConfigurationFile) throws(ConfigurationError) {
    self.init()
    maximumImageBytes = try file.integer(
      "maximum_image_bytes", default: maximumImageBytes, in: 1...(448 << 20))
  }
}
