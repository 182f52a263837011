import Base
import Catalogue
import DaemonSupport
import ImagePipeline
import Logging
import Messages
import Monitoring
import PictureReading
import RPC
import SentenceModel
import SitePolicy
import UserCore
import Words

extension NodeDaemon {
  /// Creates the daemon of an image user from the configuration file at `path`. Throws if the file
  /// cannot be read or has an invalid setting.
  package static func imageUser(_ path: String) throws -> NodeDaemon {
    let file = try ConfigurationFile(path: path)
    let settings = try CommonConfiguration.site(file)
    let masters = try file.masters()
    let sealKey = try file.optionalSealKey()
    let modelPath = try file.absolutePath("model")
    let (encoderPath, furtherPaths) = try file.pathOrTable("encoder")
    let sentencePath = encoderPath.map(SentenceModelFile.path(beside:))
    func paths(_ key: String, _ paths: [String]) throws -> [String] {
      if paths.allSatisfy({ $0.hasPrefix("/") }) { return paths }
      throw file.invalid(key, "each path must begin with /")
    }
    let headPaths =
      try file.has("pooled_heads") ? paths("pooled_heads", file.strings("pooled_heads")) : []
    let listPaths =
      try file.has("word_lists") ? paths("word_lists", file.strings("word_lists")) : []
    let language = try file.optionalString("language") ?? "english"
    let limits = try ImageUserLimits(file)
    let summaryLabels = Set(try file.has("summary_labels") ? file.strings("summary_labels") : [])
    let pageURL = try file.optionalOrigin("page_url")
    let index = try file.table("index")
    let database = try index.optionalString("database").map { url in
      if let problem = IndexDatabase.problem(withURL: url) {
        throw index.invalid("database", problem)
      }
      return IndexDatabase(
        url: url, site: "\(settings.cluster)/\(Identity.site(of: settings.node))")
    }
    try file.finish()
    @Sendable func load() throws -> ((ModelSet, WordLists, SentenceModel?), summary: String) {
      let models = try ModelSet(
        modelPath: modelPath, encoderPath: encoderPath, furtherPaths: furtherPaths,
        headPaths: headPaths)
      try ReaderPool.check()
      let lists = try WordLists.reading(listPaths).forSite(writing: language)
      let languages = ", word lists for \(lists.languageNames.joined(separator: " and "))"
      let sentences = try sentencePath.flatMap {
        Runtime.disk.exists($0) ? try SentenceModel(path: $0) : nil
      }
      return ((models, lists, sentences), models.summary + (listPaths.isEmpty ? "" : languages))
    }
    @Sendable func check() throws -> String? { try database?.check() }
    return NodeDaemon(.imageUser, settings, loading: load, checking: check) {
      node, router, loaded in
      let (models, wordLists, sentences) = loaded
      let (leader, anyMaster) = try await node.clients(of: masters)
      let keys = try await node.keys(sealedWith: sealKey)
      try await models.checkCodeSpace(with: keys)
      let readers = ReaderPool(workers: limits.workers, logger: node.logger)
      await readers.prepare(1, with: models.model, encoder: models.encoder?.embedded)
      var setup = UserCore.Setup(
        identity: node.identity, certificateExpiresAt: { node.certificates.identity.expiresAt },
        models: models, readers: readers, keys: keys, leader: leader,
        stateDirectory: settings.stateDirectory, logger: node.logger)
      setup.anyMaster = anyMaster
      setup.limits = limits
      setup.indexPath = settings.stateDirectory + "/index"
      setup.database = database
      setup.wordLists = wordLists
      setup.keyControl = node.keyControlChannel()
      setup.audit = node.audit
      let user = try await blocking { [setup] in
        try ImageUser(setup, sentences: sentences, summaryLabels: summaryLabels, pageURL: pageURL)
      }
      user.host.register(on: &router)
      return UserService(host: user.host, workers: node.workers)
    }
  }
}

private struct UserService: NodeService {
  let host: FeatureHost
  let workers: Workers

  var interceptors: [any ServerInterceptor] { host.interceptors }
  var facts: Logger.Metadata { host.facts }

  func start() { host.start(on: workers) }

  func stop() async { await host.stop() }

  func collect(into metrics: inout MetricsPage) { host.collect(into: &metrics) }

  func purge(through logIndex: UInt64) async throws -> [String] {
    try await host.purge(through: logIndex)
  }

  func purge(erasuresOf sites: Set<String>, through logIndex: UInt64) async throws -> [String] {
    try await host.purge(erasuresOf: sites)
  }
}

extension ImageUserLimits {
  fileprivate init(_ file: ConfigurationFile) throws(ConfigurationError) {
    self.init()
    cacheBytes = try file.integer("cache_bytes", default: cacheBytes, in: 0...(1 << 40))
    arrivalBytes = try file.integer("arrival_bytes", default: arrivalBytes, in: 0...(1 << 40))
    wholeFileBytes = try file.integer(
      "whole_file_bytes", default: wholeFileBytes, in: (1 << 20)...(448 << 20))
  }
}
