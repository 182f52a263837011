import ArgumentParser
import Base
import DaemonSupport
import ImagePipeline
import ImageUser
import ModelRollout
import PictureReading
import RPC

@main
struct ImageUserCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await main(nil)
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-mu",
    abstract: "The medical image user: finds images like a given one, and opens the originals.",
    discussion: """
      Example:
        sfmedir-mu --config /etc/sfmedir/mu.toml --check
        sfmedir-mu --config /etc/sfmedir/mu.toml

      The first start needs a join file, made on the key control entity with:
        sfmedir-kce token --config /etc/sfmedir/kce.toml --role mu --node mu-1 --out mu-1.join

      \(ExitStatus.help)
      """,
    version: Build.version)

  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  @Flag(name: .long, help: "Check the configuration, the model and the reader, and exit.")
  var check = false

  func run() async throws {
    let status = await NodeDaemon.main(config, check: check) {
      let file = try ConfigurationFile(path: config)
      let settings = try CommonConfiguration(file)
      let masters = try file.masters(isRequired: true)
      let modelPath = try file.absolutePath("model")
      let encoderPath = try file.optionalAbsolutePath("encoder")
      let limits = try ImageUserLimits(file)
      let summaryLabels = Set(try file.has("summary_labels") ? file.strings("summary_labels") : [])
      let web = try WebSettings.read(file)
      try file.finish()
      return NodeDaemon(
        .imageUser, settings,
        loading: {
          let models = try ModelSource(modelPath: modelPath, encoderPath: encoderPath)
          try ReaderPool.check()
          return (models, models.summary)
        }
      ) { node, router, models in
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
        user.register(in: &router, page: page)
        follower.register(in: &router)
        return UserService(
          user: user, page: page, follower: follower, readers: readers, workers: node.workers)
      }
    }
    throw ExitCode(status.rawValue)
  }
}

extension ImageUserLimits {
  fileprivate init(_ file: ConfigurationFile) throws(ConfigurationError) {
    self.init()
    maximumImageBytes = try file.integer(
      "maximum_image_bytes", default: maximumImageBytes, in: 1...(448 << 20))
  }
}
