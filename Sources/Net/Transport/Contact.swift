import Glibc

/// What TCP knows about the machine of a peer. A kernel acknowledges bytes even if the peer's
/// process is slow or stopped, so this tells a cut link from a slow server.
public enum Contact: Sendable, Equatable {
  /// The machine has acknowledged everything, or has refused the connection.
  case acknowledged
  /// An acknowledgement is on its way, or not yet overdue.
  case awaited
  /// The machine has not acknowledged repeated transmissions, or there is no route to it.
  case lost

  /// Asks the kernel about a socket. A descriptor that is no TCP socket counts as acknowledged.
  ///
  /// - Parameter timeouts: how many retransmission timeouts in a row mean a loss. The kernel
  ///   derives them from the measured round trips, so a long link needs no setting.
  init(of descriptor: Int32, lostAfter timeouts: UInt8) {
    var info = tcp_info()
    var length = socklen_t(MemoryLayout<tcp_info>.size)
    var queuedBytes: Int32 = 0
    guard getsockopt(descriptor, Int32(IPPROTO_TCP), TCP_INFO, &info, &length) == 0,
      ioctl(descriptor, UInt(TIOCOUTQ), &queuedBytes) == 0
    else {
      self = .acknowledged
      return
    }
    // Without a route nothing is transmitted, and the kernel counts its attempts as probes.
    if max(info.tcpi_retransmits, info.tcpi_probes) >= timeouts {
      self = .lost
    } else {
      self = queuedBytes > 0 || info.tcpi_unacked > 0 ? .awaited : .acknowledged
    }
  }
}
