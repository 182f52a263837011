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
      let lists = try WordLists.reading(listPaths)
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
      let queries = try await blocking {
        try KeptQueries(stateDirectory: settings.stateDirectory, keys: keys)
      }
      let cache = await blocking {
        CacheFolder(path: settings.stateDirectory + "/cache", capacityBytes: limits.cacheBytes)
      }
      let user = ImageUser(
        identity: node.identity,
        certificateExpiresAt: { node.certificates.identity.expiresAt },
        models: models, readers: readers, keys: keys, master: leader,
        anyMaster: anyMaster, queries: queries, cache: cache,
        unreportedPath: settings.stateDirectory + "/unreported", limits: limits,
        indexPath: settings.stateDirectory + "/index", database: database,
        wordLists: wordLists, sentences: sentences, summaryLabels: summaryLabels,
        pageURL: pageURL, keyControl: node.keyControlChannel(), audit: node.audit,
        logger: node.logger)
      user.register(on: &router)
      return UserService(user: user, readers: readers, workers: node.workers)
    }
  }
}

private struct UserService: NodeService {
  let user: ImageUser
  let readers: ReaderPool
  let workers: Workers

  var interceptors: [any ServerInterceptor] { user.interceptors }
  var facts: Logger.Metadata { user.facts }

  func start() {
    user.start(on: workers)
  }

  func stop() async {
    _ = try? await user.link.run { try await user.accessReporter.send(to: user.master) }
  }

  func collect(into metrics: inout MetricsPage) {
    readers.collect(into: &metrics)
    let usage = user.cache.folder.usage
    metrics.gauge("sfmedir_cache_bytes", "Size of the cache on disk.", UInt64(usage.bytes))
    for (outcome, count) in [("hit", usage.hits), ("miss", usage.misses)] {
      metrics.counter(
        "sfmedir_cache_reads_total", "Entries that the cache had, or had to get.", count,
        [("outcome", outcome)])
    }
  }

  func purge(through logIndex: UInt64) async throws -> [String] {
    try await user.purge(through: logIndex)
  }

  func purge(erasuresOf sites: Set<String>, through logIndex: UInt64) async throws -> [String] {
    try await user.purge(erasuresOf: sites)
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
