/// The bytes of a shadow on their way to a slave. They are computed while they are sent.
struct ShadowBody: Sendable {
  let byteCount: Int
  /// Returns the next piece. Call it until the pieces add up to ``byteCount``.
  let next: @Sendable () async throws -> [UInt8]
}
