/// The effect of calling an RPC method twice with the same arguments. The schema declares it.
public enum Idempotency: Sendable {
  /// A second call of the method may have a further effect.
  case unknown
  /// A second call of the method changes nothing that the first has not changed.
  case idempotent
  /// The method only reads: no call changes anything.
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

/// The description of an RPC method: its full name, its message types, and which sides stream.
public struct Method<Request: WireMessage, Reply: WireMessage>: AnyMethod {
  /// The full name of the method, for example "sfmedir.v1.MasterCloud/HasFiles".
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
