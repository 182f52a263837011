import Base
import Messages
import RPC

extension Identifier {
  /// Creates an id from the field of a daemon's reply. Throws `NotStored` unless it has 16 bytes,
  /// so that callers treat it like any other id that names nothing.
  package init(received bytes: [UInt8]) throws(RPCError) {
    guard let id = Self(bytes) else {
      throw RPCError(.notStored, "a daemon has sent an id of \(bytes.count) bytes")
    }
    self = id
  }
}
