import Base
import Glibc
import Synchronization

/// Counts connections by the network of their peers, which have no other identity yet.
final class PlacesByNetwork: Sendable {
  /// Invariant: each place is given back once, by the network that has taken it.
  private let taken = Locked<(all: Int, byNetwork: [String: Int])>((0, [:]))

  /// Counts one more; false if a limit is reached.
  ///
  /// - Parameter network: nil for a peer in this process.
  func take(from network: String?, atMost limit: Int, ofNetwork networkLimit: Int) -> Bool {
    taken.withLock { taken in
      let own = network.map { taken.byNetwork[$0, default: 0] } ?? 0
      guard taken.all < limit, own < networkLimit else { return false }
      taken.all += 1
      if let network { taken.byNetwork[network] = own + 1 }
      return true
    }
  }

  func giveBack(from network: String?) {
    taken.withLock { taken in
      assert(taken.all > 0, "a place is given back, but \(taken.all) are taken")
      taken.all -= 1
      guard let network else { return }
      assert(taken.byNetwork[network] != nil, "\(network) gives back a place, but has none")
      let left = taken.byNetwork[network, default: 1] - 1
      taken.byNetwork[network] = left > 0 ? left : nil
    }
  }

  /// The network that one peer usually controls: an IPv4 address, or the first 64 bits of an IPv6
  /// address.
  static func network(ofHost host: String) -> String {
    var address = in6_addr()
    let name = host.filter { $0 != "[" && $0 != "]" }
    guard inet_pton(AF_INET6, name, &address) == 1 else { return host }
    let bytes = withUnsafeBytes(of: address) { Array($0) }
    // A socket for both IPv4 and IPv6 reports an IPv4 peer with this prefix.
    if bytes[..<12] == [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255] {
      return bytes[12...].map { "\($0)" }.joined(separator: ".")
    }
    return Array(bytes[..<8]).hex + "/64"
  }
}

/// Counts events of a server's connections. May be used on any thread.
final class ServerCounters: Sendable {
  private let acceptedCount = Atomic<UInt64>(0)
  private let readyCount = Atomic<UInt64>(0)
  private let resumedCount = Atomic<UInt64>(0)
  private let handshakingCount = Atomic(0)
  private let openCount = Atomic(0)
  /// Handshakes in progress.
  let handshakes = PlacesByNetwork()
  /// Connections without a certificate.
  let anonymous = PlacesByNetwork()
  private let byReason = Locked<[String: UInt64]>([:])
  /// The most reasons that are counted. They are texts of this program, so there are few. This only
  /// limits the effect of a bug.
  private static let maximumReasons = 64

  /// Connections that have not sent hello.
  var handshaking: Int { handshakingCount.load(ordering: .relaxed) }
  /// All connections that were accepted, even if their loop has not seen them.
  var open: Int { openCount.load(ordering: .relaxed) }

  func accepted() {
    acceptedCount.wrappingAdd(1, ordering: .relaxed)
    openCount.wrappingAdd(1, ordering: .relaxed)
    handshakingCount.wrappingAdd(1, ordering: .relaxed)
  }

  func ready(resumed: Bool) {
    readyCount.wrappingAdd(1, ordering: .relaxed)
    if resumed { resumedCount.wrappingAdd(1, ordering: .relaxed) }
    handshakingCount.wrappingSubtract(1, ordering: .relaxed)
  }

  func closed(isHandshaking: Bool) {
    let left = openCount.wrappingSubtract(1, ordering: .relaxed).newValue
    assert(left >= 0, "\(left) connections are open: one was released twice")
    if isHandshaking { handshakingCount.wrappingSubtract(1, ordering: .relaxed) }
  }

  func count(_ reason: String) {
    byReason.withLock { counts in
      guard counts[reason] != nil || counts.count < Self.maximumReasons else { return }
      counts[reason, default: 0] += 1
    }
  }

  func snapshot() -> [String: UInt64] {
    byReason.withLock { counts in
      // Copy under the lock: a later copy would happen while others count.
      var all = counts
      all["Accepted"] = acceptedCount.load(ordering: .relaxed)
      all["Ready"] = readyCount.load(ordering: .relaxed)
      all["Resumed"] = resumedCount.load(ordering: .relaxed)
      return all
    }
  }
}
