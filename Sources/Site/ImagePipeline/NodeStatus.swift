import Base
import Enrollment
import Keys
import Logging
import Messages
import RPC
import Similarity
import SiteMessages

/// Reports the status of an owner's or user's daemon.
public struct NodeStatus: Sendable {
  private let identity: Identity
  private let certificateExpiresAt: @Sendable () -> Timestamp
  private let models: ModelSet
  private let keys: KeySource
  private let master: ServiceClient

  /// Time limit for the master's reply. A person is waiting for the status.
  private static let masterTimeout = Duration.seconds(2)

  /// Creates the reporter of a daemon's status.
  ///
  /// - Parameter certificateExpiresAt: a function that returns the end of the node's
  ///   certificate. It is called for each status, because renewals change the time.
  public init(
    identity: Identity, certificateExpiresAt: @escaping @Sendable () -> Timestamp,
    models: ModelSet, keys: KeySource, master: ServiceClient
  ) {
    self.identity = identity
    self.certificateExpiresAt = certificateExpiresAt
    self.models = models
    self.keys = keys
    self.master = master
  }

  /// Metadata for the log message at the start of the daemon.
  public var facts: Logger.Metadata {
    let ring = keys.ring
    let model = models.model
    return [
      "masters": "\(master.addresses)", "model": "\(model.version.prefix(12))",
      "code_bits": "\(model.codeBits)", "code_space": "\(model.codeSpace)",
      "encoder": "\(models.encoder?.name ?? "none")",
      "image_key": "\(ring.highestVersion(.image))",
      "index_key": "\(ring.current(.index)?.version ?? 0)",
    ]
  }

  /// Returns the daemon's status: its models, key versions and certificate, and whether it reaches
  /// the masters. If no master answers, the status reports that as a problem.
  public func reply(_ context: CallContext, link: MasterLink) async -> NodeStatusReply {
    let ring = keys.ring
    let model = models.model
    var reply = NodeStatusReply(
      node: identity.node, role: identity.role.rawValue, modelVersion: model.version,
      imageKeyVersion: ring.highestVersion(.image),
      indexKeyVersion: ring.current(.index)?.version ?? 0,
      certificateExpiresMilliseconds: certificateExpiresAt().milliseconds,
      codeSpace: model.codeSpace)
    if let encoder = models.encoder {
      reply.encoderName = encoder.name
      reply.encoderVersion = encoder.version
      reply.encoderProblem = models.encoders.problem
      reply.furtherEncoders = models.encoders.further
    }
    do throws(RPCError) {
      try await link.require(context)
      let status = try await master.unary(
        MasterCloudMethods.clusterStatus, Empty(),
        CallOptions(within: context, atMost: Self.masterTimeout))
      reply.master = "\(status.node), of \(master.addresses)"
    } catch {
      reply.problem = "no master answers at \(master.addresses): \(error)"
    }
    if !keys.alarm.isEmpty {
      reply.problem = reply.problem.isEmpty ? keys.alarm : "\(keys.alarm); \(reply.problem)"
    }
    return reply
  }
}
