import Base
import RPC
import Shadows

/// The bytes of a shadow on their way to a slave. They may be computed while they are sent.
struct ShadowBody: Sendable {
  let byteCount: Int
  /// Returns the next pieces. Call it until they add up to ``byteCount``.
  let next: @Sendable () async throws -> [[UInt8]]

  /// The bytes that are computed for each change of threads. Most images need a single batch.
  static let batchBytes = 512 << 10
}

extension ShadowBody {
  init(_ bytes: [UInt8]) { self.init(byteCount: bytes.count) { [bytes] } }

  /// Rebuilds a lost shadow from r others.
  init(_ repairer: ShadowRepairer, from sources: [Shadow]) {
    self.init(byteCount: repairer.bodyByteCount) {
      try await offload {
        let end = min(repairer.position + Self.batchBytes, repairer.bodyByteCount)
        var pieces: [[UInt8]] = []
        while repairer.position < end { pieces.append(try repairer.next(from: sources)) }
        // A slave stores only a complete body, so verify the tags before the last pieces leave.
        if repairer.nextByteCount == 0 { try repairer.finish() }
        return pieces
      }
    }
  }
}
