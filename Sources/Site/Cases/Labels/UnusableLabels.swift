import Messages
import RPC

/// The reason why labels cannot be stored.
public struct UnusableLabels: Error, Equatable, CustomStringConvertible, RPCErrorConvertible {
  public let description: String

  public init(_ description: String) { self.description = description }

  public var rpcError: RPCError { RPCError(.unusableLabels, description) }
}
