import Base
import CKernels
import Dispatch

/// The chaotic layer of the cipher QMS1, which scrambles the plain text before AES-256-GCM encrypts
/// it. In each segment of 64 KiB it permutes the blocks of 64 bytes, swaps and rotates bit planes,
/// and applies reversible logic gates and DNA coding (docs/formats/qms1.md). It is a keyed
/// bijection without any security claim.
package struct ChaosLayer: Sendable {
  /// Whether ``ChaosLayer`` scrambles bytes for encryption, or restores them after decryption.
  package enum Direction: Sendable {
    case encrypting
    case decrypting
  }

  package static let segmentBytes = Int(SFM_QMS1_SEGMENT_BYTES)
  /// The number of the variant of the scrambling C code that uses the widest vector instructions of
  /// this processor. All variants give the same bytes.
  package static let bestBuild = Int(sfm_qms1_builds()) - 1

  private let key: SecretBytes
  private let build: Int

  package init(key: SecretBytes, build: Int = bestBuild) {
    self.key = key
    self.build = build
  }

  /// Scrambles the payload in place, or reverses that, with up to `cores` threads, including the
  /// calling one. The payload must consist of whole blocks of 64 bytes.
  package func apply(
    _ direction: Direction, to payload: UnsafeMutableRawBufferPointer, cores: Int
  ) {
    precondition(
      payload.count.isMultiple(of: QMS1.blockBytes), "\(payload.count) bytes are no whole blocks")
    precondition(cores >= 1, "\(cores) cores cannot work")
    let segments = (payload.count + Self.segmentBytes - 1) / Self.segmentBytes
    let workers = min(cores, segments)
    // Each segment is used by only one worker.
    nonisolated(unsafe) let shared = payload
    guard workers > 1 else {
      for index in 0..<segments { apply(direction, toSegment: index, of: shared) }
      return
    }
    DispatchQueue.concurrentPerform(iterations: workers) { worker in
      for index in stride(from: worker, to: segments, by: workers) {
        apply(direction, toSegment: index, of: shared)
      }
    }
  }

  /// Derives from the key the 896 bytes that seed the two pseudorandom generators which scramble
  /// the 64 KiB segment number `index` of the payload.
  ///
  /// Each generator runs 16 copies of a chaotic map. The bytes are big-endian 64-bit words: four
  /// for each copy of the quantum logistic map, then three for each copy of the logistic-tent map
  /// (docs/formats/qms1.md).
  package func seeds(segment index: Int) -> [UInt8] {
    var info = Array("SFMedIR/QMS1/segment".utf8)
    info.append(bigEndian: UInt32(index))
    return key.withBytes {
      HKDF.expand(pseudorandomKey: $0, info: info, byteCount: Int(SFM_QMS1_SEED_BYTES))
    }
  }

  private func apply(
    _ direction: Direction, toSegment index: Int, of payload: UnsafeMutableRawBufferPointer
  ) {
    let start = index * Self.segmentBytes
    let count = min(Self.segmentBytes, payload.count - start)
    guard count > 0, let base = payload.baseAddress else { return }
    let segment = (base + start).assumingMemoryBound(to: UInt8.self)
    var seeds = seeds(segment: index)
    defer { zero(&seeds) }
    switch direction {
    case .encrypting:
      sfm_qms1_encrypt_segment(seeds, segment, count / QMS1.blockBytes, Int32(build))
    case .decrypting:
      sfm_qms1_decrypt_segment(seeds, segment, count / QMS1.blockBytes, Int32(build))
    }
  }
}
