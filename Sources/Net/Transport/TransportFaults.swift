import Base
import Glibc

#if FAULT_INJECTION
  /// Simulates slow networks in tests: output to a peer is delayed, in order.
  ///
  /// Disabled unless the environment variable `SFMEDIR_TRANSPORT_FAULTS` names a file. Each of its
  /// lines is `PEER DELAY JITTER`: an address or `*`, the delay in milliseconds, and the most that
  /// a uniform random jitter adds to it. Changes of the file take effect within a tenth of a
  /// second. Nothing is delayed if the file is absent, or by a line that is not valid. Handshakes
  /// are not delayed. Delayed output is dropped when a connection is closed, last frames after a
  /// second.
  final class TransportFaults: Sendable {
    struct Delay: Equatable, Sendable {
      var milliseconds: UInt64
      var jitterMilliseconds: UInt64
    }

    private struct State {
      var delays: [String: Delay] = [:]
      var nextLook: UInt64 = 0
      var identity: [Int] = []
    }

    /// The faults of this process; nil if nothing is ever delayed.
    static let ofProcess: TransportFaults? =
      getenv("SFMEDIR_TRANSPORT_FAULTS").map { TransportFaults(path: String(cString: $0)) }

    private static let lookNanoseconds: UInt64 = 100_000_000
    private static let maximumFileBytes = 64 << 10
    private static let maximumMilliseconds: UInt64 = 60_000

    private let path: String
    private let state = Locked(State())

    init(path: String) { self.path = path }

    /// Returns the delay of output to a peer, or nil if it is not delayed.
    ///
    /// - Parameter peer: `address:port`.
    func delay(to peer: String, now: UInt64) -> Delay? {
      let host = peer.lastIndex(of: ":").map { String(peer[..<$0]) } ?? peer
      return state.withLock { state in
        if now >= state.nextLook {
          state.nextLook = now + Self.lookNanoseconds
          look(&state)
        }
        return state.delays[host] ?? state.delays["*"]
      }
    }

    private func look(_ state: inout State) {
      var found = stat()
      guard stat(path, &found) == 0 else {
        state.delays = [:]
        state.identity = []
        return
      }
      let identity = [
        Int(found.st_ino), Int(found.st_size), found.st_mtim.tv_sec, found.st_mtim.tv_nsec,
      ]
      guard identity != state.identity else { return }
      state.identity = identity
      // A test has just written the file, so it is in the page cache.
      let text = try? withoutWaiting {
        try SystemDisk().read(path, maximumBytes: Self.maximumFileBytes)
      }
      state.delays = Self.delays(in: String(decoding: text ?? [], as: UTF8.self))
    }

    static func delays(in text: String) -> [String: Delay] {
      var delays: [String: Delay] = [:]
      for line in text.split(separator: "\n") {
        let words = line.split(separator: " ")
        guard words.count == 3, let delay = UInt64(words[1]), let jitter = UInt64(words[2]),
          delay <= maximumMilliseconds, jitter <= maximumMilliseconds
        else { continue }
        delays[String(words[0])] = Delay(milliseconds: delay, jitterMilliseconds: jitter)
      }
      return delays
    }
  }

  /// Which output bytes may be sent now, and when the others may.
  struct HeldBytes {
    private var waiting: [(due: UInt64, count: Int)] = []
    /// The number of bytes that may be sent now.
    private(set) var released = 0

    /// Counts the bytes that were appended since the last call.
    ///
    /// - Returns: the time at which they may be sent, in nanoseconds; nil if there are none, or if
    ///   they may be sent at once.
    mutating func hold(total: Int, now: UInt64, delayNanoseconds: UInt64?) -> UInt64? {
      let new = total - released - waiting.reduce(0) { $0 + $1.count }
      guard new > 0 else { return nil }
      // Keep the order: later bytes are never sent earlier.
      let due = max(now + (delayNanoseconds ?? 0), waiting.last?.due ?? 0)
      guard due > now else {
        released += new
        return nil
      }
      waiting.append((due, new))
      return due
    }

    mutating func release(now: UInt64) {
      while let first = waiting.first, first.due <= now {
        released += first.count
        waiting.removeFirst()
      }
    }

    mutating func took(_ count: Int) { released -= count }
  }
#endif
