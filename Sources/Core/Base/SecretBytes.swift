import COpenSSL

/// A key in its own locked memory. It is never printed, is compared in constant time, and is zeroed
/// when released.
public final class SecretBytes: Sendable, Equatable, CustomStringConvertible,
  CustomDebugStringConvertible, CustomReflectable
{
  nonisolated(unsafe) private let storage: UnsafeMutableRawBufferPointer

  public var count: Int { storage.count }

  /// Creates a secret from a copy of `bytes`, which the caller should zero afterwards.
  public init(_ bytes: [UInt8]) {
    storage = Self.allocate(bytes.count)
    storage.copyBytes(from: bytes)
  }

  /// Creates a secret of `count` random bytes from `entropy`.
  public init(randomCount count: Int, entropy: some Entropy) {
    storage = Self.allocate(count)
    entropy.fill(storage)
  }

  deinit { sfm_secret_free(storage.baseAddress, storage.count) }

  /// Whether the system let this process lock the memory of secrets. If not, they may be written to
  /// swap.
  public static var areLocked: Bool { sfm_secrets_are_locked() == 1 }

  private static func allocate(_ count: Int) -> UnsafeMutableRawBufferPointer {
    guard let start = sfm_secret_new(count) else { preconditionFailure("no memory for a secret") }
    return UnsafeMutableRawBufferPointer(start: start, count: count)
  }

  /// Calls `body` with a copy of the secret's bytes, and zeroes the copy afterwards.
  public func withBytes<Result, Failure: Error>(
    _ body: ([UInt8]) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    var copy = [UInt8](storage)
    defer { zero(&copy) }
    return try body(copy)
  }

  public static func == (left: SecretBytes, right: SecretBytes) -> Bool {
    left.count == right.count
      && sfm_equal(left.storage.baseAddress, right.storage.baseAddress, left.count) == 1
  }

  public var description: String { "<secret of \(count) bytes>" }
  public var debugDescription: String { description }
  /// An empty mirror, which hides the secret also when an enclosing value is dumped or
  /// interpolated.
  public var customMirror: Mirror { Mirror(self, children: [:]) }
}
