/// The timeouts of a door's calls: fixed for small calls, and growing with size for transfers.
package struct CallTimeouts: Sendable, Equatable {
  /// The timeout that a person has chosen, which applies to every call.
  private let chosenSeconds: Int?

  package static let smallSeconds = 30
  static let transferBaseSeconds = 120
  /// The lowest transfer rate, in bytes per second, that does not time out.
  static let slowestBytesPerSecond: UInt64 = 128 << 10
  static let longestSeconds = 3600

  package init(chosenSeconds: Int? = nil) { self.chosenSeconds = chosenSeconds }

  package var small: Duration { seconds(Self.smallSeconds) }

  /// Returns the timeout of a call that gets `usual` seconds unless a person has chosen another.
  package func seconds(_ usual: Int) -> Duration { .seconds(chosenSeconds ?? usual) }

  package func transfer(sizeBytes: UInt64) -> Duration { seconds(Self.seconds(for: sizeBytes)) }

  static func seconds(for sizeBytes: UInt64) -> Int {
    let extra = min(sizeBytes / slowestBytesPerSecond, UInt64(longestSeconds))
    return min(longestSeconds, transferBaseSeconds + Int(extra))
  }
}
