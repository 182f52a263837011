import RPC

/// A message from one end of a link to the other.
enum Parcel: Sendable {
  /// From the client: asks the listener to take the connection.
  case open
  /// From the server: the connection is taken, and bytes may be sent.
  case accepted
  case bytes([UInt8])
  /// This number of bytes was read, so as many more may be sent.
  case taken(Int)
  /// No more parcels follow.
  case end
  case failed(TransportError)
}

/// One direction of a link. This class delivers parcels at once; a simulated one delays them.
class Lane: @unchecked Sendable {
  /// Delivers a parcel to its end. Set by the link.
  final var deliver: (Parcel) -> Void = { _ in }

  /// Sends a parcel. Parcels arrive in order. Called on the sender's loop.
  func send(_ parcel: Parcel) { deliver(parcel) }
}
