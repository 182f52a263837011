import Base
import DaemonSupport
import ImageUser
import Logging
import Messages
import ModelRollout
import Monitoring
import PictureReading
import RPC

/// The image user and its page.
struct UserService: NodeService {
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
  static func read(_ file: ConfigurationFile) throws(ConfigurationError) -> WebSettings? {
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
