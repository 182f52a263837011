import Base
import Glibc

/// Reproducible pseudorandom bytes for tests (splitmix64), never for secrets.
///
/// `SFMEDIR_SEED=<the printed seed> swift test --filter <the test>` repeats a failure.
public final class SeededEntropy: Entropy {
  public let seed: UInt64
  private let state: Locked<SplitMix64>

  public init(seed: UInt64) {
    self.seed = seed
    state = Locked(SplitMix64(seed: seed))
  }

  /// Uses the seed in SFMEDIR_SEED, or a random one, and prints it.
  public static func announced(_ test: String = #function) -> SeededEntropy {
    var seed: UInt64 = 0
    if let text = getenv("SFMEDIR_SEED"), let given = UInt64(String(cString: text)) {
      seed = given
    } else {
      seed = UInt64.random(in: 0...UInt64.max)
    }
    print("\(test): SFMEDIR_SEED=\(seed)")
    return SeededEntropy(seed: seed)
  }

  public func next() -> UInt64 { state.withLock { $0.next() } }

  public func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    guard let start = buffer.baseAddress else { return }
    let count = buffer.count
    // Tests take megabytes. Without optimization, ranges and slices would cost most of the time.
    state.withLock { random in
      var offset = 0
      while offset < count {
        var word = random.next().littleEndian
        memcpy(start + offset, &word, count - offset < 8 ? count - offset : 8)
        offset += 8
      }
    }
  }
}
