/// The effect of calling a method twice with the same arguments. The schema declares it.
public enum Idempotency: Sendable {
  /// The second call may have another effect.
  case unknown
  /// The second call changes nothing more.
  case idempotent
  /// No call changes anything.
  case noSideEffects
}

/// A ``Method`` whose types are known only at run time.
public protocol AnyMethod: Sendable {
  associatedtype Request: WireMessage
  associatedtype Reply: WireMessage
  var name: String { get }
  var clientStreams: Bool { get }
  var serverStreams: Bool { get }
  var idempotency: Idempotency { get }
}

/// A method: its full name, its types, and which sides stream.
public struct Method<Request: WireMessage, Reply: WireMessage>: AnyMethod {
  /// For example "sfmedir.v1.MasterCloud/HasFiles".
  public let name: String
  public let clientStreams: Bool
  public let serverStreams: Bool
  public let idempotency: Idempotency

  public init(
    _ name: String, clientStreams: Bool, serverStreams: Bool, idempotency: Idempotency = .unknown
  ) {
    self.name = name
    self.clientStreams = clientStreams
    self.serverStreams = serverStreams
    self.idempotency = idempotency
  }
}
