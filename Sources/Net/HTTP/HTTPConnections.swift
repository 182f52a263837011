import Base
import Glibc

/// The open connections of a server, by socket. At the limit, a new connection replaces the one
/// that has been without a running handler for the longest time. So slow clients cannot lock others
/// out.
final class HTTPConnections: Sendable {
  private struct Entry {
    var exchange: HTTPExchange?
    /// The monotonic time since which no handler runs, in nanoseconds; nil while one runs.
    var idleSince: UInt64? = Runtime.clock.monotonicNanoseconds()
  }

  private let maximum: Int
  /// The connections by socket; nil after ``endAll()``. Invariant: each socket is open; it is
  /// removed before it closes.
  private let entries = Locked<[Int32: Entry]?>([:])

  init(maximum: Int) { self.maximum = maximum }

  var areIdle: Bool { entries.withLock { ($0 ?? [:]).values.allSatisfy { $0.idleSince != nil } } }

  func opened(_ socket: Int32) {
    let dropped = entries.withLock { entries -> Entry? in
      entries?[socket] = Entry()
      guard let all = entries, all.count > maximum,
        let oldest = all.min(by: { $0.value.idleSince ?? .max < $1.value.idleSince ?? .max })
      else { return nil }
      shutdown(oldest.key, Int32(SHUT_RDWR))
      return entries?.removeValue(forKey: oldest.key)
    }
    dropped?.exchange?.end()
  }

  func closes(_ socket: Int32) { entries.withLock { $0?[socket] = nil } }

  /// Records that a request has begun on a socket. Returns false if the connection was dropped.
  func began(_ exchange: HTTPExchange, on socket: Int32) -> Bool {
    entries.withLock { entries in
      guard entries?[socket] != nil else { return false }
      entries?[socket] = Entry(exchange: exchange, idleSince: nil)
      return true
    }
  }

  func handled(_ exchange: HTTPExchange, on socket: Int32) {
    entries.withLock { if $0?[socket]?.exchange === exchange { $0?[socket] = Entry() } }
  }

  func endAll() {
    for entry in entries.withLock({ $0.take() ?? [:] }).values { entry.exchange?.end() }
  }
}
