import Base
import CKernels

/// Bai's projection scheme over the field with 65537 elements, with blocks of 16 x 16 words of 16
/// bits.
///
/// Each block S gets a new random matrix A. With P = A (A^T A)^-1 A^T, the remainder is S - P, and
/// shadow i contains the vector A (1, i, i^2, ...)^T. Any r vectors span the columns of A and
/// determine P. The remainders of all blocks are masked with a key derived from P, then
/// erasure-coded. So each shadow contains 1/r of them, and fewer than r shadows reveal nothing of
/// them.
///
/// The shadows have |secret| (s/16 + s/r) bytes. A split needs a scratch as large as the secret,
/// and about 0.5 MiB for each core. The format is in `docs/formats/shadow-bai1.md`.
public struct BaiScheme: EngineScheme {
  /// 1 GiB, the largest secret. Checked before anything is allocated.
  public static let maximumSecretBytes = 1 << 30
  /// Half the order of a block. Bai's condition m > 2 (r - 1) - 1 and the limit of the leakage both
  /// require it.
  public static let maximumThreshold = Int(FIELD65537_MAXIMUM_RANK)

  public let name = "bai"
  public let format = ShadowFormat.bai1
  let coreCount: Int
  /// Returns a source of the matrices' random bytes, one for each core.
  private let makeSource: @Sendable (any Entropy) -> any MatrixByteSource

  public init(coreCount: Int = 1) {
    self.init(coreCount: coreCount) { CounterModeBytes(entropy: $0) }
  }

  package init(
    coreCount: Int = 1, makeSource: @escaping @Sendable (any Entropy) -> any MatrixByteSource
  ) {
    precondition(coreCount >= 1, "\(coreCount) cores")
    self.coreCount = coreCount
    self.makeSource = makeSource
  }

  func splitEngine(
    _ layout: BaiLayout, secret: any RandomAccessBytes, scratch: any RandomAccessScratch,
    headers: [ShadowHeader], entropy: some Entropy
  ) -> any SplitEngine {
    BaiSplitEngine(
      layout: layout, secret: secret, scratch: scratch, shadowCount: headers.count,
      imageID: headers[0].imageID, coreCount: coreCount
    ) { makeSource(entropy) }
  }

  func join(
    _ shadows: [Shadow], _ layout: BaiLayout, into secret: UnsafeMutableRawBufferPointer
  ) throws(ShadowError) {
    try withBodies(shadows) { bodies throws(ShadowError) in
      let stored = zip(shadows, bodies).map { shadow, body in
        let bytes = UnsafeRawBufferPointer(start: body, count: layout.bodyByteCount)
        return StoredShadow(
          header: shadow.header, body: BorrowedBytes(bytes: bytes), bodyByteCount: bytes.count)
      }
      try BaiJoinEngine(layout: layout, shadows: stored, coreCount: coreCount).joinAll(into: secret)
    }
  }

  func joinEngine(
    _ shadows: [StoredShadow], _ layout: BaiLayout
  ) throws(ShadowError) -> any JoinEngine {
    try BaiJoinEngine(layout: layout, shadows: shadows, coreCount: coreCount)
  }

  func repairEngine(_ layout: BaiLayout, lost: Int, indices: [Int]) -> any RepairEngine {
    BaiRepairEngine(layout: layout, lost: lost, indices: indices)
  }
}
